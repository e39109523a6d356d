// Agents that sleep until their stream has news, with a subscription each, and workers that die. The first argument is the
// server's base URL.
import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"
import { DurableStream } from "@durable-streams/client"
import { until } from "../kit/node/waiting.mjs"
import { Runner, control, isGenuine, receiver, work } from "./runner.mjs"
import { done, restartServer } from "./talk.mjs"

const server = process.argv[2]
// A machine that stands still for some seconds must not end a lease, as its work would be done twice.
const LEASE_MS = 10_000
const json = { contentType: "application/json" }
const create = (name) => DurableStream.create({ url: `${server}/v1/stream/${name}`, ...json })
const subscription = (id) => control(server, "GET", `subscriptions/${encodeURIComponent(id)}`)

/** Creates a stream for an agent, and the subscription that wakes its worker. */
async function agent(name, delivery) {
  const [path, id] = [`agents/${name}/inbox`, `agent: ${name}`]
  const inbox = await create(path)
  const wanted = { streams: [path], lease_ttl_ms: LEASE_MS, ...delivery }
  const made = await control(server, "PUT", `subscriptions/${encodeURIComponent(id)}`, wanted)
  assert.equal(made.code, 201)
  return { path, inbox, ...made }
}

/** Waits until everything is acknowledged and nobody is awake. */
async function asleep(agents) {
  for (const { id } of agents) {
    await until(async () => {
      const { condition, streams } = await subscription(id)
      return condition === "idle" && streams.every((one) => one.acked_offset === one.tail_offset)
    })
  }
}

// What the runners did, by stream, and which of the agents are at work.
const did = {}
const busy = new Set()
const handle = async (path, job) => {
  assert.ok(!busy.has(path), `two workers have ${path}`)
  busy.add(path)
  await sleep(job.takes ?? 1)
  busy.delete(path)
  ;(did[path] ??= []).push(job.n)
}
const send = (agents, n, more) => Promise.all(agents.map(({ inbox }) => inbox.append(JSON.stringify({ n, ...more }))))
const have = (agents, jobs) => agents.every(({ path }) => jobs.every((n) => did[path]?.includes(n)))

await create("runners/wake")
const pull = { type: "pull-wake", wake_stream: "runners/wake" }
const agents = await Promise.all(Array.from({ length: 12 }, (_, n) => agent(`puller-${n}`, pull)))
const runners = ["one", "two", "three"].map((name) => new Runner(server, name, "runners/wake", handle))
await Promise.all(runners.map((runner) => runner.start()))
for (let n = 0; n < 10; n += 1) await send(agents, n)
await until(() => have(agents, [9]))
await asleep(agents)
for (const { path } of agents) assert.deepEqual(did[path], [0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
done("runners share the work")

// Two leases long: without heartbeats another runner would take it over.
await send(agents.slice(0, 3), 10, { takes: 2 * LEASE_MS })
await until(() => have(agents.slice(0, 3), [10]))
await asleep(agents)
for (const { path } of agents.slice(0, 3)) assert.equal(did[path].length, 11)
assert.deepEqual(runners.flatMap((runner) => runner.refused), [])
done("heartbeats keep a long job")

// All runners but the first freeze at work, and seem dead. It takes over, and what they say later counts for nothing.
const [survivor, ...mortals] = runners
const crowd = agents.slice(3)
const held = new Set()
let thaw
const thawed = new Promise((resolve) => (thaw = resolve))
// It is slow, so that the others get some of the work.
survivor.handle = (path, job) => handle(path, { ...job, takes: 100 })
for (const mortal of mortals) {
  mortal.handle = (path) => {
    held.add(path)
    return thawed
  }
}
for (let n = 11; held.size < 2; n += 1) {
  await send(crowd, n)
  await sleep(100)
}
for (const mortal of mortals) mortal.die()
survivor.handle = handle
await send(crowd, "last")
await until(() => have(crowd, ["last"]))
await asleep(agents)
thaw()
const refused = () => mortals.flatMap((mortal) => mortal.refused)
await until(() => refused().length === held.size)
assert.deepEqual([...new Set(refused())], ["FENCED"])
done("another runner takes over from dead ones")

// Messages before, between and after two crashes. An append whose response is lost would be repeated by a producer.
for (const n of ["before", "between", "after"]) {
  await send(agents, n, { takes: 50 })
  if (n !== "after") await restartServer("kill")
}
await until(() => have(agents, ["before", "between", "after"]))
await asleep(agents)
done("wakes survive crashes of the server")

// Webhooks: a receiver that does some jobs before it responds, and others later.
const begun = new Set()
let isBroken = false
let failures = 0
const url = await receiver(async (wake, { body, signature }) => {
  assert.ok(isGenuine(signature, body, keys))
  assert.ok(!isGenuine(signature, Buffer.concat([body, Buffer.from(" ")]), keys))
  if (isBroken) {
    failures += 1
    return [500, {}]
  }
  // A webhook may come twice.
  if (begun.has(wake.wake_id)) return [202, {}]
  begun.add(wake.wake_id)
  const acks = await work(server, wake.streams, handle)
  if (wake.generation % 2) return [200, { done: true }]
  const { callback_url, callback_token, wake_id, generation } = wake
  const headers = { authorization: `Bearer ${callback_token}` }
  const answer = JSON.stringify({ wake_id, generation, acks, done: true })
  setTimeout(() => fetch(callback_url, { method: "POST", headers, body: answer }), 20)
  return [202, {}]
})
const hooked = []
for (let n = 0; n < 5; n += 1) hooked.push(await agent(`hooked-${n}`, { type: "webhook", webhook: { url } }))
const keys = await (await fetch(hooked[0].webhook.signing.jwks_url)).json()
for (let n = 0; n < 6; n += 1) {
  await send(hooked, n)
  await until(() => have(hooked, [n]))
  await asleep(hooked)
}
for (const { path } of hooked) assert.deepEqual(did[path], [0, 1, 2, 3, 4, 5])
done("webhooks are signed and acknowledged")

isBroken = true
await send(hooked, "again")
for (const { id } of hooked) await until(async () => (await subscription(id)).status === "failed")
await restartServer("kill")
isBroken = false
await until(() => have(hooked, ["again"]))
await asleep(hooked)
for (const { id } of hooked) assert.equal((await subscription(id)).status, "active")
assert.ok(failures >= hooked.length)
done("webhooks are sent until they are accepted")
process.exit(0)
