// Writes or reads replies of events through `weir.replies`: `events.mjs write|read URL PLANS`. See `Plan` in replies.py.
import { Weir, WeirError } from "weir-client"

const [work, url, plans] = process.argv.slice(-3)
const weir = new Weir({ nodes: url })
const STALLING = ["stop", "stall", "timeout", "drain"]

async function* model({ chunks, end }) {
  yield* chunks
  if (end === "error") throw new Error("the model has failed")
  if (STALLING.includes(end)) await new Promise(() => {})
}

/** Waits until the reply has ended, or has stored all that its model yields before it stalls. */
async function settle({ name, end }) {
  for await (const batch of weir.follow(name)) {
    if (STALLING.includes(end) && batch.messages.some((message) => message?.last)) return
  }
}

async function write(plan) {
  const { name, end, writer_timeout_s: writerTimeoutSeconds, start_timeout_s: startTimeoutSeconds } = plan
  if (startTimeoutSeconds) await weir.replies.reserve(name, { writerTimeoutSeconds, startTimeoutSeconds })
  if (end === "mark") return weir.replies.stop(name)
  if (plan.worker) return
  if (!startTimeoutSeconds) await weir.replies.begin(name, () => model(plan), { writerTimeoutSeconds, onError() {} })
  else if (end !== "reserve") await weir.replies.write(name, () => model(plan))
  await settle(plan)
  if (end === "stop") await weir.replies.stop(name)
  if (end === "drain") await weir.replies.drain({ timeoutMs: 0 })
}

/** The fields of the events that a page gets when it reconnects. */
async function resume(name, lastEventId) {
  const response = await weir.replies.resume(name, { lastEventId })
  const events = []
  for (const text of (await response.text()).split("\n\n")) {
    const fields = [...text.matchAll(/^(id|event|data): (.*)$/gm)]
    const event = Object.fromEntries(fields.map(([, field, value]) => [field, value]))
    if (event.data) events.push({ ...event, data: JSON.parse(event.data) })
  }
  return events
}

/** What becomes of a job that arrives now. */
async function attempt({ name, chunks }) {
  const job = { started: false }
  const generate = () => {
    job.started = true
    return chunks
  }
  try {
    job.state = await weir.replies.write(name, generate)
  } catch (error) {
    if (!(error instanceof WeirError)) throw error
    job.error = error.type
  }
  return job
}

async function read(plan) {
  const { name, end, worker } = plan
  if (worker && worker !== "typescript") return
  const found = { name }
  if (worker) {
    found.waiting = await weir.replies.read(name)
    found.worker = await attempt(plan)
  }
  if (end !== "stall") {
    found.page = await resume(name)
    // The recording has this id, so a page that got it from the released backend can go on.
    found.rest = await resume(name, found.page.at(-3)?.id)
  }
  found.job = await attempt(plan)
  found.backend = (await weir.replies.read(name)) ?? null
  console.log(JSON.stringify(found))
}

for (const plan of JSON.parse(plans)) await (work === "write" ? write(plan) : read(plan))
// The stalled replies lose their backend.
if (work === "write") process.exit()
