// A page that follows twenty streams at the same time. Over HTTP/1.1 a browser has six connections to a server, so the seventh
// stream would wait for ever. Arguments: the server's base URL, and the browser.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { until } from "../kit/node/waiting.mjs"
import { openPage } from "./page.mjs"
import { done } from "./talk.mjs"

const STREAMS = 20
const [base, executable] = process.argv.slice(2)
const page = await openPage(executable)

const follow = async ([base, count]) => {
  const url = (number) => `${base}/v1/stream/many/${number}`
  const numbers = Array.from({ length: count }, (_, number) => number)
  const headers = { "Content-Type": "application/json" }
  await Promise.all(numbers.map((number) => fetch(url(number), { method: "PUT", headers })))
  const sources = numbers.map((number) => new EventSource(`${url(number)}?offset=-1&live=sse`))
  await Promise.all(sources.map((source) => new Promise((resolve) => (source.onopen = resolve))))
  const first = (source) => new Promise((resolve) => source.addEventListener("data", (event) => resolve(JSON.parse(event.data))))
  const all = sources.map(first)
  for (const number of numbers) await fetch(url(number), { method: "POST", headers, body: String(number) })
  return Promise.all(all)
}
const seen = await page.run(follow, [base, STREAMS])
assert.deepEqual(seen, Array.from({ length: STREAMS }, (_, number) => [number]))
done("20 live streams")

// The server's side of established connections, as Linux lists them.
const port = Number(new URL(base).port).toString(16).toUpperCase().padStart(4, "0")
const open = () => {
  const lines = readFileSync("/proc/net/tcp", "utf8").split("\n").map((line) => line.trim().split(/\s+/))
  return lines.filter(([, local, , state]) => local?.endsWith(`:${port}`) && state === "01").length
}
// The browser may have begun others before it knew that one is enough, and closes them.
await until(() => open() === 1)
done("over one connection")

await page.close()
process.exit(0)
