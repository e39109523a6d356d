// A backend that writes many replies at once, for replies.py. Each token carries the time at which it was due.
// Usage: [TOKEN=...] node backend.mjs weir|redis URLS REPLIES TOKENS_PER_SECOND SECONDS
import { once } from "node:events"

const TICK_MS = 5

const [target, urls, ...numbers] = process.argv.slice(2)
const [replies, rate, seconds] = numbers.map(Number)
const now = () => performance.timeOrigin + performance.now()

async function weirWriters() {
  const { Weir } = await import("weir-client")
  const weir = new Weir({ nodes: urls.split(","), token: process.env.TOKEN })
  return (name) => weir.writer(name, { create: { ttlSeconds: 3600, writerTimeoutSeconds: 30 } })
}

async function redisWriters() {
  const { createClient } = await import("redis")
  const redis = await createClient({ url: urls, password: process.env.TOKEN }).connect()
  return (name) => ({
    append(message) {
      const text = JSON.stringify(message)
      redis.xAdd(name, "*", { m: text })
      redis.publish(name, text)
    },
    close: () => redis.publish(name, "end"),
  })
}

async function write(writers) {
  const began = now()
  const total = replies * rate * seconds
  const dueAt = (token) => began + (1000 * token) / rate / replies
  let token = 0
  while (token < total) {
    const end = now()
    while (token < total && dueAt(token) <= end) {
      writers[token % replies].append({ type: "text-delta", id: "1", delta: `@${dueAt(token).toFixed(1)}` })
      token++
    }
    await new Promise((resolve) => setTimeout(resolve, TICK_MS))
  }
  await Promise.all(writers.map((writer) => writer.close()))
}

const open = await (target === "redis" ? redisWriters() : weirWriters())
const writers = []
for (let reply = 0; reply < replies; reply++) writers.push(await open(`r${reply}`))
console.log("ready")
await once(process.stdin, "data")
await write(writers)
// The process stays, so that its exit does not count as CPU time.
await once(process.stdin, "data")
