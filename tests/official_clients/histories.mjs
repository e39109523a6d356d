// The official client on long streams and their forks. Arguments: the base URL of each node.
import assert from "node:assert/strict"
import { DurableStream, stream } from "@durable-streams/client"
import { done } from "./talk.mjs"

const nodes = process.argv.slice(2)
const create = (name, messages, headers) =>
  DurableStream.create({ url: `${nodes[0]}/v1/stream/${name}`, contentType: "application/json", body: JSON.stringify(messages), headers })
const read = (node, name, options) => stream({ url: `${node}/v1/streams/${name}`, offset: "-1", live: false, ...options })
const texts = (count, length) => Array.from({ length: count }, (_, number) => `${number}`.padEnd(length))

// A chain of forks that crosses groups.
const chat = texts(600, 10_000)
await create("chat/0", chat)
for (let fork = 1; fork <= 5; fork++) {
  await create(`chat/${fork}`, [fork], { "Stream-Forked-From": `chat/${fork - 1}` })
  chat.push(fork)
}
for (const node of nodes) assert.deepEqual(await (await read(node, "chat/5")).json(), chat)
done("one response")

for (const node of nodes) {
  for (const count of [1, 3, 6, 120]) {
    const response = await read(node, "chat/5", { params: { tail: `${count}` } })
    assert.deepEqual(await response.json(), chat.slice(-count))
  }
}
done("last messages")

const many = texts(140_000, 45)
await create("many", many)
await create("many/fork", [], { "Stream-Forked-From": "many" })
const pages = []
for (let offset = "-1", upToDate = false; !upToDate; ) {
  const response = await read(nodes[pages.length], "many/fork", { offset })
  pages.push(await response.json())
  offset = response.offset
  upToDate = response.upToDate
}
assert.equal(pages[0].length, 100_000)
assert.deepEqual(pages.flat(), many)
done("several responses")
process.exit(0)
