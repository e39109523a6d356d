// A page that reads through its browser's cache, straight from the server and through a caching proxy. Arguments: the server's
// base URL, the proxy's, and the browser.
import assert from "node:assert/strict"
import { until } from "../kit/node/waiting.mjs"
import { openPage } from "./page.mjs"
import { done } from "./talk.mjs"

const [direct, proxy, executable] = process.argv.slice(2)
const page = await openPage(executable)

const write = async (method, url, body, headers = {}) => {
  const response = await fetch(url, { method, body, headers: { "Content-Type": "application/json", ...headers } })
  assert.ok(response.ok, `${method} ${url}: ${response.status}`)
  return response.headers.get("Stream-Next-Offset")
}

/** All messages, as the official client gets them in the page, page by page; its error's status where there are none. */
const read = (url) =>
  page.run(async (url) => {
    const { stream } = await import("/client.js")
    const headers = { traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01" }
    const messages = []
    let answer = { offset: "-1", upToDate: false }
    try {
      while (!answer.upToDate) {
        answer = await stream({ url, offset: answer.offset, live: false, headers, backoffOptions: { maxRetries: 0 } })
        messages.push(...(await answer.json()))
      }
      return messages
    } catch (error) {
      return error.status ?? String(error)
    }
  }, url)

/** The same without the client: what is there, and where it ends. */
const look = (url) =>
  page.run(async (url) => {
    const head = await fetch(url, { method: "HEAD" })
    const whole = await fetch(url)
    return [head.headers.get("stream-next-offset"), whole.headers.get("stream-next-offset"), await whole.text()]
  }, url)

for (const [how, base] of Object.entries({ directly: direct, "through a caching proxy": proxy })) {
  const name = `v1/stream/browser/${how === "directly" ? "direct" : "proxied"}`
  // Written directly to the server, so the proxy does not know of the change.
  const [from, to] = [`${base}/${name}`, `${direct}/${name}`]
  await write("PUT", to)
  for (let n = 1; n <= 3; n += 1) {
    const end = await write("POST", to, JSON.stringify(n))
    const all = Array.from({ length: n }, (_, index) => index + 1)
    assert.deepEqual(await read(from), all)
    assert.equal(Number(end.split("_")[1]), 2 * n)
    assert.deepEqual(await look(from), [end, end, JSON.stringify(all)])
  }
  await page.reload()
  await write("POST", to, "4")
  assert.deepEqual(await read(from), [1, 2, 3, 4])
  await write("DELETE", to)
  assert.equal(await read(from), 404)
  await write("PUT", to, "[5]")
  assert.deepEqual(await read(from), [5])
  await write("POST", to, undefined, { "Stream-Closed": "true" })
  assert.deepEqual(await read(from), [5])
  done(`fresh ${how}`)
}

// A name may be used again: for a closed stream of one page, and for one with pages of the same sizes.
const pages = (letter) => Array(100).fill(letter)
for (const [how, base] of Object.entries({ directly: direct, "through a caching proxy": proxy })) {
  const name = `v1/stream/again/${how === "directly" ? "direct" : "proxied"}`
  for (const [old, anew] of [[[1], [2]], [pages("a"), pages("b")]]) {
    for (const messages of [old, anew]) {
      await write("PUT", `${direct}/${name}`, JSON.stringify(messages), { "Stream-Closed": "true" })
      assert.deepEqual(await read(`${base}/${name}`), messages)
      await write("DELETE", `${direct}/${name}`)
    }
  }
  done(`a name used again ${how}`)
}

// A plain EventSource reconnects automatically when a response ends, here after a second.
const url = `${direct}/v1/stream/events`
await write("PUT", url, "[0]")
const following = page.run(
  (url) =>
    new Promise((resolve) => {
      const source = (window.source = new EventSource(`${url}?offset=-1&live=sse`))
      const seen = (window.seen = [])
      window.connections = 0
      source.onopen = () => (window.connections += 1)
      source.addEventListener("data", (event) => seen.push(...JSON.parse(event.data)))
      source.onerror = () => {
        if (source.readyState === EventSource.CLOSED) resolve({ seen, connections: window.connections })
      }
    }),
  url
)
for (let n = 1; n < 20; n += 1) {
  // Some messages arrive during a response, and others between two.
  if (n % 4 === 1) await until(() => page.run((n) => window.seen?.length >= n, n), { pollMs: 100 })
  if (n % 4 === 3) await until(() => page.run(() => window.source.readyState !== EventSource.OPEN), { pollMs: 100 })
  await write("POST", url, String(n))
}
await write("POST", url, undefined, { "Stream-Closed": "true" })
const { seen, connections } = await following
assert.deepEqual(seen, Array.from({ length: 20 }, (_, n) => n))
assert.ok(connections > 1, `${connections} connections`)
done("a plain event source gets each message once")

await page.close()
process.exit(0)
