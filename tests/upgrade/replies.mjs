// Writes or reads replies through the AI adapter: `replies.mjs write|read URL`. See replies.py.
import { readUIMessageStream } from "ai"
import { Weir } from "weir-client"
import { readReply, respond, resume, stop, WeirChatTransport } from "weir-client/ai"

const [work, url] = process.argv.slice(-2)
const weir = new Weir({ nodes: url })

const BEGUN = [
  { type: "start", messageId: "answer", messageMetadata: { model: "recorded" } },
  { type: "start-step" },
  { type: "reasoning-start", id: "r" },
  { type: "reasoning-delta", id: "r", delta: "A tool knows." },
  { type: "reasoning-end", id: "r" },
  { type: "tool-input-start", toolCallId: "call", toolName: "weather" },
  { type: "tool-input-delta", toolCallId: "call", inputTextDelta: '{"city":"Köln"}' },
  { type: "tool-input-available", toolCallId: "call", toolName: "weather", input: { city: "Köln" } },
  { type: "tool-output-available", toolCallId: "call", output: { degrees: 21 } },
  { type: "text-start", id: "t" },
  { type: "text-delta", id: "t", delta: "It is " },
  { type: "text-delta", id: "t", delta: "21 °C." },
]
const WHOLE = [...BEGUN, { type: "text-end", id: "t" }, { type: "finish-step" }, { type: "finish" }]
const EARLIER = { id: "answer", role: "assistant", parts: [{ type: "text", text: "Let me see.", state: "done" }] }

const stall = () => new Promise(() => {})
const REPLIES = {
  complete: { chunks: WHOLE },
  continued: { chunks: WHOLE, messages: [EARLIER] },
  failed: { chunks: BEGUN, next: () => Promise.reject(new Error("the model has failed")) },
  stopped: { chunks: BEGUN, next: stall },
  streaming: { chunks: BEGUN, next: stall, writerTimeoutSeconds: 3600 },
  // Its timeout still runs when the server is killed, so the program that opens the recording must end it.
  interrupted: { chunks: BEGUN, next: stall, writerTimeoutSeconds: 2 },
}

async function waitFor(name, isReached) {
  for await (const batch of weir.follow(name)) {
    if (isReached(batch)) return
  }
}

async function write(name, { chunks, next, messages = [], writerTimeoutSeconds }) {
  async function* model() {
    yield* chunks
    await next?.()
  }
  await respond(weir, { name, messages, writerTimeoutSeconds, generate: () => ReadableStream.from(model()), onError() {} })
  const hasLastChunk = (batch) => batch.messages.some(({ delta }) => delta === chunks.at(-1).delta)
  await waitFor(name, next === stall ? hasLastChunk : (batch) => batch.closed)
  if (name === "stopped") await stop(weir, name)
}

/** What a page shows after a reload. */
async function replay(name) {
  const transport = new WeirChatTransport({ weir, fetch: () => resume(weir, name) })
  const stream = await transport.reconnectToStream({ chatId: name })
  const page = { errors: [] }
  const onError = (error) => page.errors.push(error.message)
  for await (const message of readUIMessageStream({ stream, onError })) page.message = message
  return page
}

async function read(name) {
  const page = name === "streaming" ? undefined : await replay(name)
  console.log(JSON.stringify({ name, page, backend: await readReply(weir, name) }))
}

for (const [name, reply] of Object.entries(REPLIES)) await (work === "write" ? write(name, reply) : read(name))
// The stalled replies lose their backend.
if (work === "write") process.exit()
