// Writes the events of workers.py. Each stream's events are numbered from 0, and their text is from the manual.
// Usage: node events.mjs PLAN, where the plan is the JSON from worker_jobs.py.
import { readFileSync, writeFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"

const FILLERS = 64
const TEXT_LENGTH = 100

const plan = JSON.parse(process.argv[2])
const now = () => Number(process.hrtime.bigint()) / 1e9
const manual = readFileSync(plan.text, "utf8")

function eventOf(stream, number) {
  const start = Math.floor(Math.random() * (manual.length - TEXT_LENGTH))
  return { stream, number, text: manual.slice(start, start + TEXT_LENGTH).toWellFormed() }
}

const servers = {
  async weir() {
    const { Weir } = await import("weir-client")
    const weir = new Weir({ nodes: plan.urls })
    return {
      create: (stream, messages) => weir.create(`${plan.prefix}/${stream}`, { messages }),
      append: (stream, event) => weir.append(`${plan.prefix}/${stream}`, [event]),
    }
  },

  async nats() {
    const { connect } = await import("@nats-io/transport-node")
    const { jetstream } = await import("@nats-io/jetstream")
    const client = jetstream(await connect({ servers: plan.urls[0] }), { timeout: 120_000 })
    function append(stream, event) {
      // The two tokens in the middle let consumers divide the subjects among the partitions of one process, or of several.
      const partition = `${stream % plan.concurrency}.${Math.floor(stream / plan.concurrency) % plan.max_processes}`
      return client.publish(`events.${plan.prefix}.${partition}.${stream}`, JSON.stringify(event))
    }
    return { create: (stream, events) => Promise.all(events.map((event) => append(stream, event))), append }
  },
}

async function fill(server) {
  let next = 0
  async function createStreams() {
    while (next < plan.streams) {
      const stream = next++
      await server.create(stream, Array.from({ length: plan.events }, (_, number) => eventOf(stream, number)))
    }
  }
  await Promise.all(Array.from({ length: FILLERS }, createStreams))
}

/** Appends to the streams in turn, and keeps its pace however slow the server is. Reports when each append began. */
async function appendSteadily(server) {
  const began = now()
  const sent = []
  const appends = []
  for (let index = 0; index < plan.rate * plan.seconds; index++) {
    const early = began + index / plan.rate - now()
    if (early > 0) await sleep(1000 * early)
    const event = eventOf(index % plan.streams, plan.events + Math.floor(index / plan.streams))
    sent.push([event.stream, event.number, now()])
    appends.push(server.append(event.stream, event))
  }
  await Promise.all(appends)
  writeFileSync(plan.report, JSON.stringify(sent))
}

const server = await servers[plan.server]()
await (plan.rate ? appendSteadily(server) : fill(server))
process.exit()
