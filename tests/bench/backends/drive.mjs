// Does one job of width.py with one library, and prints its wall time and CPU time in seconds, without the preparation.
// Usage: node drive.mjs PLAN, where the plan is the JSON from width_rig.py.
// With a `size`, the messages are bytes of that size, and `count` is in MiB. Otherwise it counts JSON messages or calls.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"

const plan = JSON.parse(process.argv[2])
const { url, name, count, size } = plan
const path = `${url}/v1/stream/${name}`
const contentType = size ? "application/octet-stream" : "application/json"
const total = size ? count * 2 ** 20 : count
const messages = total / (size || 1)
const words = JSON.parse(readFileSync(plan.text, "utf8"))
const text = new TextEncoder().encode(words.join(""))

function message(number) {
  if (!size) return { type: "text-delta", id: "0", delta: words[number % words.length] }
  const start = (number * size) % (text.length - size)
  return text.subarray(start, start + size)
}

function* batches(length) {
  for (let first = 0; first < messages; first += length) {
    yield Array.from({ length: Math.min(length, messages - first) }, (_, place) => message(first + place))
  }
}

async function repeat(work) {
  for (let number = 0; number < count; number++) await work(number)
}

const lengthOf = (parts) => parts.reduce((sum, part) => sum + part.length, 0)
const amount = (batch) => (size ? lengthOf(batch) : batch.length)
const check = (got) => assert.equal(got, total)
const warmUp = async () => (await fetch(`${url}/v1/stream/warm-up`)).text()

const libraries = {
  async weir() {
    const { Weir } = await import("weir-client")
    const weir = new Weir({ nodes: url })
    await weir.head("warm-up")
    async function write(isPaced) {
      const writer = await weir.writer(name, { create: { contentType } })
      for (let number = 0; number < messages; number++) {
        if (isPaced) await writer.ready()
        writer.append(message(number))
      }
      await writer.close()
    }
    return {
      write: () => write(true),
      flood: () => write(false),
      read: async () => check(amount((await weir.read(name)).messages)),
      async follow() {
        let got = 0
        for await (const batch of weir.follow(name)) got += amount(batch.messages)
        check(got)
      },
      async list() {
        const pages = [await weir.list({ limit: 1000 })]
        while (pages.at(-1).next) pages.push(await weir.list({ limit: 1000, after: pages.at(-1).next }))
        check(lengthOf(pages.map((page) => page.streams)))
      },
      append: () => repeat((number) => weir.append(name, [message(number)])),
      keyed: () => repeat((number) => weir.append(name, [message(number)], { key: `node-${number}` })),
      fenced: () => repeat((number) => weir.append(name, [message(number)], { fence: "node", epoch: number + 1 })),
      async flush() {
        const writer = await weir.writer(name)
        await repeat((number) => {
          writer.append(message(number))
          return writer.flush()
        })
        await writer.release()
      },
      small: () => repeat(() => weir.read(name, { tail: 20 })),
      burst: () => Promise.all(Array.from({ length: count }, () => weir.read(name, { tail: 20 }))),
      async work() {
        let got = 0
        await weir.work(name, plan.pattern, () => void got++, { untilIdle: true })
        check(got)
      },
    }
  },

  async official() {
    const { DurableStream, IdempotentProducer, stream } = await import("@durable-streams/client")
    await warmUp()
    return {
      async write() {
        const producer = new IdempotentProducer(await DurableStream.create({ url: path, contentType }), "p", { maxInFlight: 1 })
        for (let number = 0; number < messages; number++) producer.append(size ? message(number) : JSON.stringify(message(number)))
        await producer.close()
      },
      async read() {
        const response = await stream({ url: path, live: "long-poll" })
        let got = 0
        await new Promise((resolve) => {
          const add = (length) => void ((got += length) >= total && resolve())
          if (size) response.subscribeBytes((chunk) => add(chunk.data.length))
          else response.subscribeJson((batch) => add(batch.items.length))
        })
        check(got)
      },
      async append() {
        const handle = new DurableStream({ url: path, contentType })
        await repeat((number) => handle.append(JSON.stringify(message(number))))
      },
      small: () => repeat(async () => (await stream({ url: path, live: false, params: { tail: "20" } })).json()),
    }
  },

  // The least that a program needs with the runtime's own means.
  async floor() {
    await warmUp()
    const send = async (method, body) => assert((await fetch(path, { method, body, headers: { "content-type": contentType } })).ok)
    return {
      async write() {
        await send("PUT")
        for (const batch of batches(size ? 64 : 5000)) await send("POST", size ? Buffer.concat(batch) : JSON.stringify(batch))
      },
      async read() {
        const kept = []
        for (let offset = "-1"; offset; ) {
          const response = await fetch(`${path}?offset=${offset}`, { headers: { "accept-encoding": "identity" } })
          kept.push(size ? new Uint8Array(await response.arrayBuffer()) : await response.json())
          offset = !response.headers.has("stream-up-to-date") && response.headers.get("stream-next-offset")
        }
        check(lengthOf(kept))
      },
      async follow() {
        let [got, rest] = [0, ""]
        for await (const piece of (await fetch(`${path}?offset=-1&live=sse`)).body.pipeThrough(new TextDecoderStream())) {
          const lines = piece.split("\n")
          lines[0] = rest + lines[0]
          rest = lines.pop()
          // The data of a control event is an object.
          for (const line of lines.filter((line) => line.startsWith("data:") && !line.startsWith("data:{"))) {
            got += (size ? Buffer.from(line.slice(5), "base64") : JSON.parse(line.slice(5))).length
          }
        }
        check(got)
      },
      append: () => repeat((number) => send("POST", JSON.stringify([message(number)]))),
      small: () => repeat(async () => (await fetch(`${path}?offset=-1&tail=20`)).json()),
    }
  },

  async redis() {
    const { createClient } = await import("redis")
    const redis = await createClient({ url }).connect()
    const add = (each) => redis.xAdd(name, "*", { m: JSON.stringify(each) })
    const parse = (entries) => entries.map((entry) => JSON.parse(entry.message.m))
    return {
      async write() {
        for (const batch of batches(1000)) await Promise.all(batch.map(add))
      },
      async read() {
        const kept = []
        for (let from = "-", page; (page = await redis.xRange(name, from, "+", { COUNT: 10_000 })).length > 0; ) {
          kept.push(parse(page))
          from = `(${page.at(-1).id}`
        }
        check(lengthOf(kept))
      },
      append: () => repeat((number) => add(message(number))),
      small: () => repeat(async () => parse(await redis.xRevRange(name, "+", "-", { COUNT: 20 }))),
    }
  },
}

function cpuSeconds() {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1e6
}

const actions = await libraries[plan.library]()
// Other threads still compile what the preparation has loaded.
for (let before = -1; cpuSeconds() - before > 0.005; await sleep(100)) before = cpuSeconds()
const [began, cpuBefore] = [performance.now(), cpuSeconds()]
await actions[plan.action]()
console.log(JSON.stringify([(performance.now() - began) / 1000, cpuSeconds() - cpuBefore]))
process.exit()
