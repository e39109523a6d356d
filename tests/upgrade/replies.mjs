// Writes or reads replies through the AI adapter: `replies.mjs write|read URL PLANS`. See `Plan` in replies.py.
import { readUIMessageStream } from "ai"
import { Weir } from "weir-client"
import { readReply, respond, resume, stop, WeirChatTransport } from "weir-client/ai"

const [work, url, plans] = process.argv.slice(-3)
const weir = new Weir({ nodes: url })

async function waitFor(name, isReached) {
  for await (const batch of weir.follow(name)) {
    if (isReached(batch)) return
  }
}

async function write({ name, chunks, end, messages, writer_timeout_s: writerTimeoutSeconds }) {
  if (end === "mark") return stop(weir, name, { mode: "relay" })
  const stalls = end === "stop" || end === "stall" || end === "timeout"
  async function* model() {
    yield* chunks
    if (end === "error") throw new Error("the model has failed")
    if (stalls) await new Promise(() => {})
  }
  await respond(weir, { name, messages, writerTimeoutSeconds, generate: () => ReadableStream.from(model()), onError() {} })
  const hasLastChunk = (batch) => batch.messages.some(({ delta }) => delta === chunks.at(-1).delta)
  await waitFor(name, stalls ? hasLastChunk : (batch) => batch.closed)
  if (end === "stop") await stop(weir, name)
}

/** What a page shows after a reload. */
async function replay(name) {
  const transport = new WeirChatTransport({ weir, fetch: () => resume(weir, name) })
  const stream = await transport.reconnectToStream({ chatId: name })
  if (!stream) return null
  const page = { errors: [] }
  const onError = (error) => page.errors.push(error.message)
  for await (const message of readUIMessageStream({ stream, onError })) page.message = message
  return page
}

/** What becomes of a request that arrives after its stop. */
async function respondLate({ name, chunks, messages }) {
  const late = { started: false }
  const generate = () => {
    late.started = true
    return ReadableStream.from(chunks)
  }
  const onEnd = (reply) => {
    late.saved = reply
  }
  const response = await respond(weir, { name, messages, mode: "relay", generate, onEnd })
  await response.text()
  return late
}

async function read(plan) {
  const { name, end } = plan
  const page = end === "stall" ? undefined : await replay(name)
  const backend = (await readReply(weir, name)) ?? null
  const late = end === "mark" ? await respondLate(plan) : undefined
  console.log(JSON.stringify({ name, page, backend, late }))
}

for (const plan of JSON.parse(plans)) await (work === "write" ? write(plan) : read(plan))
// The stalled replies lose their backend.
if (work === "write") process.exit()
