// Writes behind faulty proxies while mod.rs kills nodes and splits groups. After each line "more", it prints "stored" once the bulk
// route is in use and every writer has stored more. After "end", it checks the streams.
import assert from "node:assert/strict"
import { createInterface } from "node:readline"
import { Weir } from "weir-client"
import { until } from "../kit/node/waiting.mjs"
import { FAULTS, isBulk, seeded, startProxy } from "./proxy.mjs"
import { newName, nodes, range, stored, token } from "./support.mjs"

const random = seeded(Number(process.env.SEED))
let bulkAppends = 0

function choose(request, body) {
  if (isBulk(request) && body.includes("producer-seq")) bulkAppends++
  return random() < 0.1 ? FAULTS[Math.floor(random() * FAULTS.length)] : undefined
}

const proxies = await Promise.all(nodes.map((node) => startProxy(node, choose, random)))
const client = new Weir({ nodes: proxies.map(({ url }) => url), token, timeoutMs: 1500, retryForMs: 300_000 })
const names = range(20).map(newName)
const writers = await Promise.all(names.map((name) => client.writer(name, { create: { writerTimeoutSeconds: 300 } })))

let count = 0
const appending = setInterval(() => {
  for (const writer of writers) writer.append(count)
  count++
}, 50)

for await (const command of createInterface({ input: process.stdin })) {
  if (command === "end") break
  const enough = bulkAppends + 10
  await until(() => bulkAppends >= enough)
  await Promise.all(writers.map((writer) => writer.flush()))
  console.log("stored")
}

clearInterval(appending)
await Promise.all(writers.map((writer) => writer.close()))
for (const name of names) assert.deepEqual(await stored(name), range(count))
process.exit()
