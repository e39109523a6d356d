// Measures the CPU time that one Node.js process needs for many replies. README.md says how to run it.
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { createRequire } from "node:module"
import { resolve } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { parseArgs } from "node:util"

const TOKENS_PER_SECOND = 20
const FOLLOWERS = 5
const WARM_UP_MS = 5000

const { values, positionals: nodes } = parseArgs({
  allowPositionals: true,
  options: { project: { type: "string" }, replies: { type: "string", default: "500" }, seconds: { type: "string", default: "20" } },
})
assert.ok(values.project && nodes.length > 0, "usage: client.mjs --project DIRECTORY [--replies N] [--seconds N] URL...")
const installed = createRequire(resolve(values.project, "package.json"))
const { Weir } = await import(installed.resolve("weir-client"))
const { respond } = await import(installed.resolve("weir-client/ai"))

const weir = new Weir({ nodes })
const names = Array.from({ length: Number(values.replies) }, () => `bench/${randomUUID()}`)
const models = []
const written = []
for (const name of names) {
  const generate = () => new ReadableStream({ start: (model) => void models.push(model) })
  await respond(weir, { name, messages: [], generate, ttlSeconds: 300, waitUntil: (work) => written.push(work) })
}

let delays = []
const followed = names.slice(0, FOLLOWERS).map(async (name) => {
  for await (const { messages } of weir.follow(name)) {
    for (const { delta } of messages) if (delta) delays.push(performance.now() - Number(delta))
  }
})

// The models take turns, so that their tokens are spread over time.
let tokens = 0
const began = performance.now()
const ticker = setInterval(() => {
  const due = ((performance.now() - began) / 1000) * TOKENS_PER_SECOND * models.length
  for (; tokens < due; tokens++) {
    const dueAt = began + (1000 * tokens) / TOKENS_PER_SECOND / models.length
    models[tokens % models.length].enqueue({ type: "text-delta", id: "1", delta: dueAt.toFixed(1) })
  }
}, 5)

await sleep(WARM_UP_MS)
delays = []
const before = { cpu: process.cpuUsage(), at: performance.now(), tokens }
await sleep(Number(values.seconds) * 1000)
const { user, system } = process.cpuUsage(before.cpu)
const cores = (user + system) / 1000 / (performance.now() - before.at)
const microseconds = (user + system) / (tokens - before.tokens)
clearInterval(ticker)
models.forEach((model) => model.close())
await Promise.all([...written, ...followed])

let stored = 0
for (const name of names) stored += (await weir.read(name)).messages.filter(({ delta }) => delta).length
assert.equal(stored, tokens)
delays.sort((one, other) => one - other)
const [median, p99] = [0.5, 0.99].map((share) => Math.round(delays[Math.floor(share * delays.length)]))
console.log(`${names.length} replies: ${cores.toFixed(2)} cores, ${Math.round(microseconds)} µs per token; delay ${median} ms, p99 ${p99} ms`)
