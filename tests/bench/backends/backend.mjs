// The backends of replies.py. Each is a client with its own connections. pages.mjs describes how a page asks for a reply.
// Usage: node backend.mjs PLAN, where the plan is the JSON from reply_run.py.
import { once } from "node:events"
import { readFileSync } from "node:fs"
import { createServer } from "node:net"
import { createInterface } from "node:readline"

const plan = JSON.parse(process.argv[2])
const words = JSON.parse(readFileSync(plan.text, "utf8"))
const nowUs = () => process.hrtime.bigint() / 1000n
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))

// The model keeps its pace, so a backend that falls behind gets no lighter load.
async function* model(tokens) {
  yield { type: "text-start", id: "1" }
  const first = Math.floor(Math.random() * (words.length - tokens))
  let due = performance.now()
  for (let number = 0; number < tokens; number++) {
    yield { type: "text-delta", id: "1", delta: `${words[first + number]}@${number}:${nowUs()};` }
    due += (1000 / plan.rate) * (0.5 + Math.random())
    const early = due - performance.now()
    if (early > 0) await sleep(early)
  }
  yield { type: "text-end", id: "1" }
}

// A backend whose pages read from the servers.
const writing = (open) => async (page, name, chunks) => {
  const writer = await open(name)
  page.write("\n")
  await once(page, "data")
  for await (const chunk of chunks) writer.append(chunk)
  await writer.close()
}

// A backend that sends the reply to its page itself.
const relaying = (begin) => async (page, name, chunks) => {
  for await (const piece of await begin(name, () => ReadableStream.from(chunks))) page.write(piece)
}

async function weirClient(nodes) {
  const { Weir } = await import("weir-client")
  return new Weir({ nodes })
}

async function redisClient([url]) {
  const { createClient } = await import("redis")
  return createClient({ url }).connect()
}

async function weirAdapter(urls, instant) {
  const { respond } = await import("weir-client/ai")
  const weir = await weirClient(urls)
  const options = { mode: "relay", instant, messages: [], ttlSeconds: plan.ttl_s }
  return relaying(async (name, generate) => (await respond(weir, { ...options, name, generate })).body)
}

// No side waits for a token's acknowledgement. A write that fails is an unhandled rejection, and ends the run.
const kinds = {
  async weir(urls) {
    const weir = await weirClient(urls)
    return writing((name) => weir.writer(name, { create: { ttlSeconds: plan.ttl_s, writerTimeoutSeconds: 30 } }))
  },

  async nats([url]) {
    const { connect } = await import("@nats-io/transport-node")
    const { jetstream } = await import("@nats-io/jetstream")
    const stream = jetstream(await connect({ servers: url }))
    return writing(async (name) => {
      let number = 0
      const publish = (text) => stream.publish(`reply.${name}`, text, { msgID: `${name}-${number++}` })
      await publish("{}")
      return { append: (chunk) => publish(JSON.stringify(chunk)), close: () => publish("end") }
    })
  },

  async redis(urls) {
    const redis = await redisClient(urls)
    return writing(async (name) => {
      await Promise.all([redis.xAdd(name, "*", { m: "{}" }), redis.expire(name, plan.ttl_s)])
      return {
        append(chunk) {
          const text = JSON.stringify(chunk)
          redis.xAdd(name, "*", { m: text })
          redis.publish(name, text)
        },
        close: () => Promise.all([redis.expire(name, plan.ttl_s), redis.publish(name, "end")]),
      }
    })
  },

  "weir-instant": (urls) => weirAdapter(urls, true),

  "weir-relay": (urls) => weirAdapter(urls, false),

  async "resumable-stream"(urls) {
    const { createResumableStreamContext } = await import("resumable-stream")
    const publisher = await redisClient(urls)
    const subscriber = await redisClient(urls)
    const context = createResumableStreamContext({ publisher, subscriber, waitUntil: null })
    const transform = (chunk, output) => output.enqueue(`data: ${JSON.stringify(chunk)}\n\n`)
    return relaying((name, generate) =>
      context.createNewResumableStream(name, () => generate().pipeThrough(new TransformStream({ transform }))),
    )
  },
}

const backends = await Promise.all(plan.backends.map(kinds[plan.kind]))
createServer({ noDelay: true }, (page) => {
  createInterface({ input: page }).once("line", async (line) => {
    const { backend, name, tokens } = JSON.parse(line)
    await backends[backend](page, name, model(tokens))
    page.end()
  })
}).listen(plan.backend_port, "127.0.0.1")
