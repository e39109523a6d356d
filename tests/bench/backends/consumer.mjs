// Handles the events of workers.py until SIGTERM, or until all are handled, and then reports when it got each.
// Usage: node consumer.mjs PLAN, where the plan is the JSON from worker_jobs.py.
import { writeFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"

const NATS_BATCH = 1000
const NATS_ACK_INTERVAL = 250
const NATS_UNAVAILABLE = 10008

const plan = JSON.parse(process.argv[2])
const now = () => Number(process.hrtime.bigint()) / 1e9
const report = { began: 0, failures: 0, nats_messages: 0, handled: [] }

function handle({ stream, number }) {
  if (stream === plan.failing_stream) {
    report.failures++
    throw new Error("this stream always fails")
  }
  if (report.handled.length === 0) writeFileSync(plan.ready, "")
  report.handled.push([stream, number, now()])
  return plan.wait_ms ? sleep(plan.wait_ms) : undefined
}

function end() {
  writeFileSync(plan.report, JSON.stringify(report))
  process.exit()
}

const inParallel = (work) => Promise.all(Array.from({ length: plan.concurrency }, (_, index) => work(index)))

async function weirClient() {
  const { Weir } = await import("weir-client")
  report.began = now()
  return new Weir({ nodes: plan.urls })
}

/** While many consumers begin at once, JetStream may have no leader for a request, or not respond. */
async function onceAvailable(request) {
  for (;;) {
    try {
      return await request()
    } catch (error) {
      if (error.code !== NATS_UNAVAILABLE && error.name !== "TimeoutError") throw error
      await sleep(1000)
    }
  }
}

async function natsClient() {
  const { connect } = await import("@nats-io/transport-node")
  const { jetstream, jetstreamManager } = await import("@nats-io/jetstream")
  report.began = now()
  const connection = await connect({ servers: plan.urls[0] })
  const options = { timeout: 20_000 }
  const manager = await jetstreamManager(connection, options)
  async function consume(name, subjects, settings, consumeOptions) {
    const filter_subject = `events.${plan.prefix}.${subjects}`
    const consumer = await onceAvailable(async () => {
      await manager.consumers.add("events", { durable_name: name, filter_subject, ack_policy: "explicit", ...settings })
      return jetstream(connection, options).consumers.get("events", name)
    })
    return consumer.consume(consumeOptions)
  }
  return { connection, consume }
}

/** After a failure, the message comes again with a delay that doubles, as in Weir. */
async function handleAndAcknowledge(message) {
  try {
    await handle(message.json())
    message.ack()
  } catch {
    message.nak(1000 * 2 ** (message.info.deliveryCount - 1))
  }
}

/** One process keeps the order if it handles one message at a time. An acknowledgement then covers all before it. */
async function rebuildFromNats({ connection, consume }) {
  for await (const message of await consume(plan.name, ">", { ack_policy: "all" }, { max_messages: NATS_BATCH })) {
    handle(message.json())
    if (report.handled.length === plan.total) {
      await message.ackAck({ timeout: 120_000 })
      break
    }
    if (report.handled.length % NATS_ACK_INTERVAL === 0) message.ack()
  }
  report.nats_messages = connection.stats().outMsgs
}

const kinds = {
  async worker() {
    const weir = await weirClient()
    const onError = (error, stream) => stream === `${plan.prefix}/${plan.failing_stream}` || console.error(error)
    await weir.work(plan.name, `${plan.prefix}/*`, handle, { untilIdle: Boolean(plan.total), onError })
  },

  async reads() {
    const weir = await weirClient()
    let after
    do {
      const { streams, next } = await weir.list({ prefix: `${plan.prefix}/`, limit: 1000, after })
      await inParallel(async () => {
        while (streams.length > 0) (await weir.read(streams.pop().name)).messages.forEach(handle)
      })
      after = next
    } while (after)
  },

  async consumer() {
    const nats = await natsClient()
    if (plan.total) return rebuildFromNats(nats)
    const running = new Set()
    for await (const message of await nats.consume(plan.name, ">")) {
      const task = handleAndAcknowledge(message).then(() => running.delete(task))
      running.add(task)
      if (running.size >= plan.concurrency) await Promise.race(running)
    }
  },

  // NATS keeps the order through failures only if a consumer has one message out at a time.
  async partitions() {
    const nats = await natsClient()
    const subjectsOf = (partition) => (plan.processes === 1 ? `${partition}.>` : `${partition}.${plan.process}.*`)
    const partitions = await inParallel((partition) =>
      nats.consume(`${plan.name}-${plan.process}-${partition}`, subjectsOf(partition), { max_ack_pending: 1 }),
    )
    await inParallel(async (partition) => {
      for await (const message of partitions[partition]) await handleAndAcknowledge(message)
    })
  },
}

process.on("SIGTERM", end)
await kinds[plan.kind]()
end()
