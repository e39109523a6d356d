// Writes and reads streams and replies until SIGTERM: `application.mjs JOURNAL URL...`. applications.py checks the journal.
import assert from "node:assert/strict"
import { appendFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { DefaultChatTransport } from "ai"
import { Weir } from "weir-client"
import { readReply, respond, resume, WeirChatTransport } from "weir-client/ai"

const PACE_MS = 100
const SHORT_MESSAGES = 10

const [journal, ...nodes] = process.argv.slice(2)
const weir = new Weir({ nodes, token: process.env.WEIR_TOKEN })
let isEnding = false
process.on("SIGTERM", () => (isEnding = true))

const note = (name, witness, numbers) => appendFileSync(journal, `${JSON.stringify([name, witness, numbers])}\n`)
const numbersIn = (text) => text.split(" ").filter(Boolean).map(Number)

function fail(error) {
  console.error(error)
  process.exit(1)
}

async function* count(name, limit) {
  for (let number = 0; number < limit; number++) {
    note(name, "sent", [number])
    yield number
    await sleep(PACE_MS)
    if (isEnding) return
  }
}

async function writeByAppends(name, numbers) {
  for await (const number of numbers) await weir.append(name, [number])
  await weir.close(name)
}

async function writeByWriter(name, numbers) {
  const writer = await weir.writer(name)
  for await (const number of numbers) writer.append(number)
  await writer.close()
}

async function follow(name) {
  for await (const batch of weir.follow(name)) note(name, "live", batch.messages)
}

async function stream(write, name, numbers) {
  await weir.create(name)
  await Promise.all([write(name, numbers), follow(name)])
  note(name, "read", (await weir.read(name)).messages)
}

async function* model(numbers) {
  yield { type: "text-start", id: "t" }
  for await (const number of numbers) yield { type: "text-delta", id: "t", delta: `${number} ` }
  yield { type: "text-end", id: "t" }
}

/** Reads a backend's response as a page does. */
async function show(mode, name, witness, response) {
  const fetch = async () => response
  const transport = mode === "direct" ? new WeirChatTransport({ weir, fetch }) : new DefaultChatTransport({ fetch })
  let last
  for await (const chunk of await transport.reconnectToStream({ chatId: name })) {
    assert.notEqual(chunk.type, "error", `${name}: ${chunk.errorText}`)
    if (chunk.type === "text-delta") note(name, witness, numbersIn(chunk.delta))
    last = chunk
  }
  assert.equal(last.type, "finish", name)
}

function noteReply(name, witness, { state, message }) {
  assert.equal(state, "complete", name)
  note(name, witness, numbersIn(message.parts[0].text))
}

async function reply(mode, name, numbers) {
  const generate = () => ReadableStream.from(model(numbers))
  const onEnd = (ended) => noteReply(name, "saved", ended)
  let written
  const waitUntil = (work) => (written = work)
  const response = await respond(weir, { name, mode, messages: [], generate, onEnd, onError: fail, waitUntil })
  const resumed = await resume(weir, name, { mode, onError: fail })
  await Promise.all([show(mode, name, "live", response), show(mode, name, "resumed", resumed), written])
  noteReply(name, "read", await readReply(weir, name))
}

const KINDS = {
  "streams/appends": (...rest) => stream(writeByAppends, ...rest),
  "streams/writer": (...rest) => stream(writeByWriter, ...rest),
  "replies/relay": (...rest) => reply("relay", ...rest),
  "replies/direct": (...rest) => reply("direct", ...rest),
}

async function repeat(kind, length, limit) {
  for (let round = 0; !isEnding; round++) {
    const name = `typescript/${kind}/${length}/${round}`
    await KINDS[kind](name, count(name, limit))
  }
}

await Promise.all(Object.keys(KINDS).flatMap((kind) => [repeat(kind, "long", Infinity), repeat(kind, "short", SHORT_MESSAGES)]))
