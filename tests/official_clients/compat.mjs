// The official client against a server with --compat reference, whose base URL is the argument.
import assert from "node:assert/strict"
import { DurableStream, stream } from "@durable-streams/client"
import { until } from "../kit/node/waiting.mjs"
import { done } from "./talk.mjs"

const url = (name) => `${process.argv[2]}/v1/stream/${name}`
const read = (name, live = false) => stream({ url: url(name), offset: "-1", live })
const create = (name, options) => DurableStream.create({ url: url(name), contentType: "application/json", ...options })
const offsets = (events) => events.map((event) => event.headers.offset)

const events = await create("agent")
const ends = []
async function append(value) {
  await events.append(JSON.stringify({ type: "inbox", key: `${ends.length}`, value, headers: { operation: "insert" } }))
  ends.push((await events.head()).offset)
}
await append("x".repeat(2_000_000))
await append("one")
const readers = []
// Two SSE readers share a broadcast.
for (const live of ["long-poll", "sse", "sse"]) {
  const seen = []
  const response = await read("agent", live)
  response.subscribeJson(({ items }) => void seen.push(...items))
  readers.push(seen)
}
for (const value of ["two", "three", "four"]) {
  await append(value)
  await until(() => readers.every((seen) => seen.length >= ends.length))
}
for (const seen of [...readers, await (await read("agent")).json()]) assert.deepEqual(offsets(seen), ends)
done("offsets in state events")

await create("fork", { headers: { "Stream-Forked-From": "agent", "Stream-Fork-Offset": ends[1], "Stream-Fork-Sub-Offset": "1" } })
assert.deepEqual(offsets(await (await read("fork")).json()), ends.slice(0, 3))
done("fork at an event")

const body = Buffer.alloc(25 << 20, "attachment")
await create("attachment", { contentType: "application/pdf", body, closed: true })
assert.ok(body.equals(await (await read("attachment")).body()))
done("attachment")

assert.equal((await fetch(url("acme/__ds/subscriptions/x"), { method: "PUT" })).status, 400)
done("subscription below a prefix")
process.exit(0)
