// The official client and a browser with logins. Arguments: the server's base URL, a token for everything below "app", a link
// to "app/events", and the browser.
import assert from "node:assert/strict"
import { DurableStream, stream } from "@durable-streams/client"
import { openPage } from "./page.mjs"
import { done } from "./talk.mjs"

const [base, token, link, executable] = process.argv.slice(2)
const url = (name) => `${base}/v1/stream/${name}`
const headers = { Authorization: `Bearer ${token}` }
const json = { contentType: "application/json" }

const events = await DurableStream.create({ url: url("app/events"), headers, ...json })
await events.append("1")
const read = (options) => stream({ url: url("app/events"), offset: "-1", live: false, ...options }).then((answer) => answer.json())
assert.deepEqual(await read({ headers }), [1])
done("npm client with a token")

await assert.rejects(read({}), { status: 401 })
await assert.rejects(DurableStream.create({ url: url("other"), headers, ...json }), { status: 403 })
done("npm client without a right")

const page = await openPage(executable)
const inPage = await page.run(
  async ([url, headers]) => {
    const { stream } = await import("/client.js")
    return stream({ url, headers, offset: "-1", live: false }).then((answer) => answer.json())
  },
  [url("app/events"), headers]
)
assert.deepEqual(inPage, [1])
done("a page with a token")

const seen = page.run(
  (url) =>
    new Promise((resolve, reject) => {
      const source = new EventSource(url)
      const seen = []
      source.addEventListener("data", (event) => {
        seen.push(...JSON.parse(event.data))
        if (seen.length === 2) resolve(seen)
      })
      source.onerror = () => reject(new Error("the event source failed"))
    }),
  `${link}&offset=-1&live=sse`
)
await events.append("2")
assert.deepEqual(await seen, [1, 2])
const refused = await fetch(link.replace("app/events", "app/other"))
assert.equal(refused.status, 401)
done("an event source with a link")
await page.close()
process.exit(0)
