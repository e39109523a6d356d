// Lets remote.mjs use the TypeScript package.
import { createInterface } from "node:readline"
import { Weir, WeirError } from "weir-client"

const clients = new Map()
const steps = []

function send(line) {
  const json = JSON.stringify(line, (_, value) => (value instanceof Uint8Array ? { bytes: [...value] } : value))
  // `readline` ends a line there too.
  console.log(json.replaceAll("\u2028", "\\u2028"))
}

function describe(error) {
  const { message, isOutcomeUnknown } = error
  const isMistake = error instanceof TypeError || error instanceof RangeError
  return { message, isOutcomeUnknown, type: error instanceof WeirError ? error.type : isMistake ? "bad argument" : "other" }
}

function withFence({ fence, ...options }) {
  if (fence?.epochs) return { ...options, fence: { name: fence.name, nextEpoch: () => fence.epochs.shift() } }
  return { ...options, fence: fence?.step === undefined ? fence : steps[fence.step].delivery.fence }
}

function step(client, kind, message, delivery) {
  const { stream, incarnation, offset, attempt, key } = delivery
  send({ client, step: steps.length, kind, message, stream, incarnation, offset, attempt, key })
  return new Promise((resolve, reject) => steps.push({ delivery, resolve, reject }))
}

const operations = {
  connect: (id, options) => void clients.set(id, { weir: new Weir(options), stop: new AbortController() }),
  async call(id, method, values, options) {
    const result = await clients.get(id).weir[method](...values, withFence(options))
    if (!result?.[Symbol.asyncIterator]) return result
    const all = []
    for await (const each of result) all.push(each)
    return all
  },
  async write(id, name, messages, options, end) {
    const writer = await clients.get(id).weir.writer(name, withFence(options))
    for (const message of messages) {
      writer.append(message)
      await writer.flush()
    }
    await writer[end]()
  },
  async start(id, method, name, pattern, options) {
    const client = clients.get(id)
    client.receiver = await client.weir[method](name, pattern, (message, delivery) => step(id, "message", message, delivery), {
      onClose: (delivery) => step(id, "close", null, delivery),
      onDelete: (delivery) => step(id, "delete", null, delivery),
      onMissed: (delivery) => step(id, "missed", null, delivery),
      onError: (error, stream) => send({ client: id, kind: "error", stream, ...describe(error) }),
      signal: client.stop.signal,
      ...options,
    })
  },
  receive: async (id, body, headers) => (await clients.get(id).receiver(new Request("http://receiver/", { method: "POST", body, headers }))).status,
  stop: (id) => clients.get(id).stop.abort(),
  isAborted: (index) => steps[index].delivery.signal.aborted,
  finish: (index, error) => (error === null ? steps[index].resolve() : steps[index].reject(new Error(error))),
}

async function serve({ id, operation, arguments: values }) {
  try {
    send({ id, result: await operations[operation](...values) })
  } catch (error) {
    send({ id, error: describe(error) })
  }
}

for await (const line of createInterface({ input: process.stdin })) void serve(JSON.parse(line))
process.exit()
