// The worker of either package: see remote.mjs. The cluster must have the roots `teams/*`, and allow webhooks to this machine.
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { createServer } from "node:http"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { listen } from "../../kit/node/ports.mjs"
import { eventually, until } from "../../kit/node/waiting.mjs"
import { isBulk, startProxy } from "../proxy.mjs"
import { describe, jwt, nodes, range, test, withResolvers } from "../suite.mjs"
import { Host, request, stored } from "./remote.mjs"

/** Longer than any test waits, so a stream that reaches another worker was given back. */
const LONG_LEASE_MS = 600_000
const SHORT_LEASE_MS = 3000
/** On a busy machine, more would make a request outlast a short lease. */
const CASES_AT_ONCE = 8
/** For conditions that need a request. */
const POLLING = { pollMs: 100, maxPollMs: 500 }

const sharedHost = new Host()
const never = new Promise(() => {})

/** A subscription of its own, with its streams, which have short names here. */
class Subject {
  name = randomUUID()
  pattern = `tests/${this.name}/*`
  #root

  constructor(root) {
    this.#root = root ? `${root}/` : ""
  }

  stream(short) {
    return `${this.#root}tests/${this.name}/${short}`
  }

  send(method, short, body, headers) {
    return request(method, this.stream(encodeURIComponent(short)), body, headers)
  }

  control(method, operation = "", body = undefined) {
    return request(method, `${this.#root}__ds/subscriptions/${this.name}${operation}`, body)
  }

  async link(short) {
    return (await this.control("GET")).json.streams.find(({ path }) => path.endsWith(`/${short}`))
  }

  /** Starts a worker. Its `ended` is the result of `work`. */
  async work(handle, { host = sharedHost, client, ...options } = {}) {
    const worker = await host.connect(client)
    worker.ended = worker.start("work", this.name, this.pattern, { leaseMs: LONG_LEASE_MS, ...options }, handle)
    return worker
  }

  /** Handles all that there is. */
  async drain(options, handle) {
    const worker = await this.work(handle, { untilIdle: true, ...options })
    await worker.ended
    return worker
  }
}

async function subjectWith(streams, root) {
  const subject = new Subject(root)
  await Promise.all(Object.entries(streams).map(([short, messages]) => subject.send("PUT", short, messages)))
  return subject
}

const stepsAt = ({ steps }, short) => steps.filter(({ stream }) => stream.endsWith(`/${short}`))
/** A worker's messages of one stream, and the kinds of its other steps. */
const seen = (worker, short) => stepsAt(worker, short).map(({ kind, message }) => (kind === "message" ? message : kind))
const untilSeen = (worker, short, expected) => eventually(() => assert.deepEqual(seen(worker, short), expected))

async function stop(...workers) {
  await Promise.all(workers.flatMap((worker) => [worker.stop(), worker.ended]))
}

function failAt(poison) {
  return ({ kind, message }) => {
    if (message === poison || kind === poison) throw new Error("poison \ud800")
  }
}

await describe("workers", () => {
  test("existing and new messages come once, each stream's in order", async () => {
    const subject = await subjectWith({ a: range(20), "b ü%2F?": range(20) })
    const worker = await subject.work()
    await untilSeen(worker, "a", range(20))
    const { offset } = await subject.send("POST", "a", [20, null])
    await subject.send("PUT", "c", [{ text: "🌊\u2028\n" }])
    await untilSeen(worker, "a", [...range(21), null])
    await untilSeen(worker, "b ü%2F?", range(20))
    await untilSeen(worker, "c", [{ text: "🌊\u2028\n" }])
    await stop(worker)
    const offsets = stepsAt(worker, "a").map((step) => step.offset)
    assert.deepEqual(offsets, [...new Set(offsets)].sort())
    assert.equal(offsets.at(-1), offset)
    assert.equal(stepsAt(worker, "c")[0].stream, subject.stream("c"))
    assert.equal(new Set(worker.steps.map(({ key }) => key)).size, worker.steps.length)
    assert.deepEqual((await subject.drain()).steps, [])
  })

  test("start: now skips only what exists", async () => {
    const subject = await subjectWith({ a: [1] })
    assert.deepEqual((await subject.drain({ start: "now" })).steps, [])
    await subject.send("POST", "a", [2])
    await subject.send("PUT", "b", [3])
    const worker = await subject.drain({ start: "now" })
    assert.deepEqual([seen(worker, "a"), seen(worker, "b")], [[2], [3]])
  })

  test("deleting the subscription rebuilds, with the same keys", async () => {
    const subject = await subjectWith({ a: [1, 2] })
    const worker = await subject.work()
    await untilSeen(worker, "a", [1, 2])
    await subject.control("DELETE")
    await untilSeen(worker, "a", [1, 2, 1, 2])
    await stop(worker)
    assert.equal(worker.steps[0].key, worker.steps[2].key)
  })

  test("a stream that comes back waits for the handler that still runs", async () => {
    const subject = await subjectWith({ a: [1, 2] })
    const thaw = withResolvers()
    const worker = await subject.work(({ message }) => (message === 1 ? thaw.promise : undefined))
    await untilSeen(worker, "a", [1])
    await subject.control("DELETE")
    await subject.send("PUT", "b", [3])
    // Only the new subscription can have brought this stream.
    await untilSeen(worker, "b", [3])
    await until(async () => (await subject.link("a"))?.holder, POLLING)
    await subject.send("POST", "b", [4])
    await until(() => seen(worker, "b").includes(4))
    assert.deepEqual(seen(worker, "a"), [1])
    thaw.resolve()
    await untilSeen(worker, "a", [1, 1, 2])
    await stop(worker)
  })

  test("many streams share their requests", async () => {
    const subject = await subjectWith(Object.fromEntries(range(60).map((number) => [number, [number]])))
    await subject.control("PUT", "", { type: "worker", pattern: subject.pattern, lease_ttl_ms: LONG_LEASE_MS })
    await until(async () => (await subject.control("GET")).json.linked_streams === 60, POLLING)
    let reads = 0
    const proxy = await startProxy(nodes[0], (request) => void (reads += Number(isBulk(request) || request.method === "GET")))
    const worker = await subject.drain({ client: { nodes: [proxy.url] }, concurrency: 100 })
    assert.equal(worker.steps.length, 60)
    assert.ok(reads < 10, `${reads} reads`)
  })

  test("a backlog is read in bounded pieces", async () => {
    const messages = range(2).map((number) => `${number}`.repeat(600_000))
    const subject = await subjectWith({ a: messages })
    let reads = 0
    const proxy = await startProxy(nodes[0], (request) => void (reads += Number(isBulk(request))))
    const worker = await subject.drain({ client: { nodes: [proxy.url] } })
    assert.ok(seen(worker, "a").join() === messages.join())
    assert.ok(reads >= 2)
  })

  test("a failing message is retried with a growing delay, and holds up only its stream", async () => {
    const subject = await subjectWith({ a: [1, "bad", 3] })
    const times = []
    const worker = await subject.work((step) => {
      if (step.message === "bad") times.push(performance.now())
      if (step.attempt < 4) failAt("bad")(step)
    })
    await until(() => worker.errors.length > 0)
    await subject.send("PUT", "b", [4])
    await untilSeen(worker, "b", [4])
    await untilSeen(worker, "a", [1, "bad", "bad", "bad", "bad", 3])
    await stop(worker)
    assert.deepEqual(stepsAt(worker, "a").map(({ attempt }) => attempt), [1, 1, 2, 3, 4, 1])
    assert.equal(new Set(stepsAt(worker, "a").map(({ key }) => key)).size, 3)
    assert.ok(times[3] - times[2] > 2000, `the third delay was ${times[3] - times[2]} ms`)
    assert.deepEqual(worker.errors.map(({ stream, message }) => [stream, message]), range(3).map(() => [subject.stream("a"), "poison \ud800"]))
  })

  test("an operator sees the error, retries and skips", async () => {
    const subject = await subjectWith({ a: [1, "bad", 3], b: [4] })
    const worker = await subject.work(failAt("bad"), { concurrency: 1 })
    await untilSeen(worker, "b", [4])
    const path = subject.stream("a")
    // Without the retries, these attempts would take longer than the test waits.
    const link = await until(async () => {
      await subject.control("POST", "/retry", {})
      const link = await subject.link("a")
      return link.failure?.attempts >= 9 && link
    }, POLLING)
    assert.match(link.failure.error, /Error: poison \ufffd$/)
    assert.equal(link.acked_offset, stepsAt(worker, "a")[0].offset)
    await subject.control("POST", "/skip", { path, offset: link.acked_offset })
    await until(() => seen(worker, "a").includes(3))
    await stop(worker)
    assert.deepEqual(seen(worker, "a").filter((message) => message !== "bad"), [1, 3])
  })

  test("a close, a delete and a new stream come in order, and are retried", async () => {
    const subject = await subjectWith({ a: [1] })
    const worker = await subject.work((step) => step.attempt === 1 && step.kind !== "message" && failAt(step.kind)(step))
    await subject.send("POST", "a", [2], { "stream-closed": "true" })
    await untilSeen(worker, "a", [1, 2, "close", "close"])
    await until(async () => !(await subject.link("a")).holder, POLLING)
    await subject.send("DELETE", "a")
    await subject.send("PUT", "a", [3])
    await untilSeen(worker, "a", [1, 2, "close", "close", "delete", "delete", 3])
    await stop(worker)
    assert.equal(new Set(worker.steps.map(({ key }) => key)).size, 5)
  })

  test("two empty streams of one name end with different keys", async () => {
    const subject = new Subject()
    const worker = await subject.work()
    for (const expected of [["close"], ["close", "delete", "close"]]) {
      await subject.send("PUT", "a", undefined, { "stream-closed": "true" })
      await untilSeen(worker, "a", expected)
      await subject.send("DELETE", "a")
    }
    await untilSeen(worker, "a", ["close", "delete", "close", "delete"])
    await stop(worker)
    assert.equal(new Set(worker.steps.map(({ key }) => key)).size, 4)
  })

  test("two forks of one name at one offset end with different keys", async () => {
    const subject = await subjectWith({ source: [1] })
    const worker = await subject.work()
    for (const expected of [["close"], ["close", "delete", "close"]]) {
      await subject.send("PUT", "fork", undefined, { "stream-forked-from": subject.stream("source"), "stream-closed": "true" })
      await untilSeen(worker, "fork", expected)
      await subject.send("DELETE", "fork")
    }
    await untilSeen(worker, "fork", ["close", "delete", "close", "delete"])
    await stop(worker)
    assert.equal(new Set(stepsAt(worker, "fork").map(({ key }) => key)).size, 4)
  })

  test("the fence of a delete does not reach the next stream of that name", async () => {
    const subject = await subjectWith({ a: [1] })
    await subject.drain()
    await subject.send("DELETE", "a")
    await subject.send("PUT", "a", [2])
    const thaw = withResolvers()
    const worker = await subject.work(() => thaw.promise)
    const { kind, step, stream } = await until(() => worker.steps[0])
    assert.equal(kind, "delete")
    await assert.rejects(worker.call("append", [stream, ["late"]], { fence: { step } }), { type: "incarnation-mismatch" })
    thaw.resolve()
    await stop(worker)
    assert.deepEqual(await stored(stream), [2])
  })

  test("a subscription that is created again fences the workers of the earlier one", async () => {
    const subject = await subjectWith({ a: [1] })
    const output = `tests/${randomUUID()}`
    await request("PUT", output)
    const thaw = withResolvers()
    const stale = await subject.work(() => thaw.promise, { concurrency: 1 })
    const { step } = await until(() => stale.steps[0])
    await subject.control("DELETE")
    const next = await subject.work(({ step }) => next.call("append", [output, ["new"]], { fence: { step } }), { untilIdle: true })
    await next.ended
    await assert.rejects(stale.call("append", [output, ["late"]], { fence: { step } }), { type: "producer-fenced" })
    thaw.resolve()
    await stop(stale)
  })

  test("a handler's writes do not reach a stream that has replaced its own", async () => {
    const subject = await subjectWith({ a: [1] })
    const thaw = withResolvers()
    const worker = await subject.work(() => thaw.promise)
    const { step, stream, key, incarnation } = await until(() => worker.steps[0])
    await subject.send("DELETE", "a")
    await subject.send("PUT", "a", [2])
    const refusal = { type: "incarnation-mismatch" }
    await assert.rejects(worker.call("append", [stream, ["late"]], { fence: { step } }), refusal)
    await assert.rejects(worker.call("append", [stream, ["late"]], { key, incarnation }), refusal)
    await assert.rejects(worker.write(stream, ["late"], { fence: { step } }), refusal)
    thaw.resolve()
    await stop(worker)
    assert.deepEqual(await stored(stream), [2])
  })

  test("messages that were trimmed or deleted are reported", async () => {
    const subject = await subjectWith({ trimmed: [1], deleted: [1], handled: [1], closed: [1] })
    await subject.drain()
    const { offset } = await subject.send("POST", "trimmed", [2])
    await subject.send("POST", "trimmed", [3])
    await subject.send("POST", "trimmed", undefined, { "weir-trim-before": offset })
    await subject.send("POST", "deleted", [2])
    await subject.send("POST", "closed", undefined, { "stream-closed": "true" })
    for (const short of ["deleted", "handled", "closed"]) await subject.send("DELETE", short)
    const worker = await subject.drain()
    const expected = { trimmed: ["missed", 3], deleted: ["missed", "delete"], handled: ["delete"], closed: ["close", "delete"] }
    assert.deepEqual(Object.fromEntries(Object.keys(expected).map((short) => [short, seen(worker, short)])), expected)
    assert.equal(stepsAt(worker, "trimmed")[0].offset, offset)
    assert.deepEqual((await subject.drain()).steps, [])
  })

  test("a fork brings only its own messages", async () => {
    const subject = await subjectWith({ source: [1, 2] })
    await subject.send("PUT", "fork", [3], { "stream-forked-from": subject.stream("source") })
    const worker = await subject.drain()
    assert.deepEqual([seen(worker, "source"), seen(worker, "fork")], [[1, 2], [3]])
  })

  test("text and bytes come as they were appended", async () => {
    const subject = new Subject()
    const streams = {
      text: ["text/plain", [Buffer.from("a\r\n"), Buffer.from("ü")]],
      split: ["text/plain", [Uint8Array.of(97, 0xc3), Uint8Array.of(0xbc)]],
      bytes: ["application/octet-stream", [Uint8Array.of(0, 255), Uint8Array.of(97)]],
    }
    for (const [short, [type, [first, second]]] of Object.entries(streams)) {
      await subject.send("PUT", short, first, { "content-type": type })
      await subject.send("POST", short, second, { "content-type": type })
    }
    const worker = await subject.drain()
    assert.deepEqual(Object.keys(streams).map((short) => seen(worker, short)), [["a\r\n", "ü"], ["a", "ü"], [{ bytes: [0, 255] }, { bytes: [97] }]])
  })

  test("a handler outlasts its lease", async () => {
    // A busy machine may delay all renewals of a short lease. Without renewals, each length fails.
    for (const leaseMs of [3000, 12_000, 48_000]) {
      const subject = await subjectWith({ a: [1, 2] })
      const turn = withResolvers()
      const workers = await Promise.all(range(2).map(() => subject.work(() => turn.promise, { leaseMs })))
      const messages = () => workers.flatMap((worker) => seen(worker, "a"))
      await until(() => messages().length > 0)
      await sleep(1.5 * leaseMs)
      turn.resolve()
      await until(() => messages().includes(2))
      await stop(...workers)
      if (messages().length === 2) return
    }
    assert.fail("the other worker has taken the stream")
  })

  test("workers share the streams, and are never at one together", async () => {
    const shorts = range(6).map(String)
    const subject = await subjectWith(Object.fromEntries(shorts.map((short) => [short, [0]])))
    const all = { steps: [] }
    const busy = new Set()
    const allBusy = withResolvers()
    async function handle(step) {
      assert.ok(!busy.has(step.stream))
      busy.add(step.stream)
      all.steps.push(step)
      if (busy.size === shorts.length) allBusy.resolve()
      await allBusy.promise
      await sleep(5)
      busy.delete(step.stream)
    }
    const workers = await Promise.all(range(3).map(() => subject.work(handle, { concurrency: 2 })))
    await allBusy.promise
    assert.deepEqual(workers.map(({ steps }) => steps.length), [2, 2, 2])
    for (const number of range(10)) await Promise.all(shorts.map((short) => subject.send("POST", short, [number + 1])))
    for (const short of shorts) await untilSeen(all, short, range(11))
    await stop(...workers)
  })

  test("a long turn holds up no other stream, and its progress is reported meanwhile", async () => {
    const subject = await subjectWith({ slow: [1, "long"] })
    const turn = withResolvers()
    const worker = await subject.work(({ message }) => message === "long" && turn.promise, { concurrency: 2 })
    await untilSeen(worker, "slow", [1, "long"])
    for (const short of ["a", "b", "c"]) await subject.send("PUT", short, [2])
    for (const short of ["a", "b", "c"]) await untilSeen(worker, short, [2])
    await until(async () => (await subject.link("slow")).acked_offset === worker.steps[0].offset, POLLING)
    turn.resolve()
    await stop(worker)
  })

  test("a backlog makes room for other streams", async () => {
    const subject = await subjectWith({ backlog: range(5000) })
    const worker = await subject.work(() => sleep(50), { concurrency: 1 })
    await until(() => worker.steps.length > 0)
    await subject.send("PUT", "b", [1])
    await untilSeen(worker, "b", [1])
    await stop(worker)
  })

  test("streams that wait behind a long turn go to another worker", async () => {
    const subject = await subjectWith({ first: [0] })
    await subject.drain()
    await subject.send("POST", "first", [1])
    const [quick, long] = [withResolvers(), withResolvers()]
    // Its first turn is short, so it then takes more streams than it has places.
    const worker = await subject.work(({ message }) => (message === 1 ? quick : long).promise, { concurrency: 1 })
    await untilSeen(worker, "first", [1])
    await Promise.all(["a", "b", "c"].map((short) => subject.send("PUT", short, [2])))
    quick.resolve()
    await until(() => worker.steps.length === 2)
    const other = await subject.work()
    await until(() => other.steps.length === 2)
    long.resolve()
    await stop(worker, other)
    assert.equal(worker.steps.length + other.steps.length, 4)
  })

  for (const [how, end] of Object.entries({ "a stop": (worker) => worker.stop(), "a disconnect": (worker) => worker.call("disconnect") })) {
    test(`${how} lets the handler finish, and gives the stream back`, async () => {
      const subject = await subjectWith({ a: range(10_000), b: [0] })
      const output = `tests/${randomUUID()}`
      await request("PUT", output)
      const [begun, proceed] = [withResolvers(), withResolvers()]
      const worker = await subject.work(async ({ stream, message }) => {
        if (stream !== subject.stream("a")) return
        begun.resolve()
        await proceed.promise
        await sleep(10)
        await worker.call("append", [output, [message]])
      })
      await begun.promise
      const ended = end(worker)
      proceed.resolve()
      await Promise.all([ended, worker.ended])
      const handled = await stored(output)
      assert.deepEqual(seen(worker, "a"), handled)
      const next = await subject.work(() => sleep(10))
      const first = await until(() => stepsAt(next, "a")[0])
      await stop(next)
      assert.deepEqual([first.message, first.attempt], [handled.length, 1])
    })
  }

  test("another worker repeats what a killed one has begun, and a key stores it once", async () => {
    const subject = await subjectWith({ a: [1, 2, 3] })
    const output = `tests/${randomUUID()}`
    await request("PUT", output)
    const host = new Host()
    const writer = await sharedHost.connect()
    const copy = ({ message, key }) => writer.call("append", [output, [message]], { key })
    const killed = withResolvers()
    async function copyAndDie(step) {
      await copy(step)
      if (step.message !== 2) return
      killed.resolve(host.signal("SIGKILL"))
      await never
    }
    await subject.work(copyAndDie, { host, leaseMs: SHORT_LEASE_MS })
    await killed.promise
    const next = await subject.drain({ leaseMs: SHORT_LEASE_MS }, copy)
    assert.ok(seen(next, "a").includes(2) && next.steps[0].attempt > 1)
    assert.deepEqual(await stored(output), [1, 2, 3])
  })

  test("a frozen worker learns that it has lost its stream, and writes nothing", async () => {
    const subject = await subjectWith({ a: [1, 2] })
    const output = `tests/${randomUUID()}`
    await request("PUT", output)
    const host = new Host()
    const thaw = withResolvers()
    const frozen = await subject.work(() => thaw.promise, { host, leaseMs: SHORT_LEASE_MS, concurrency: 1 })
    const step = await until(() => frozen.steps[0])
    const fence = { step: step.step }
    await frozen.write(output, ["before"], { fence })
    host.signal("SIGSTOP")
    const next = await subject.work(({ step, message }) => next.call("append", [output, [message]], { fence: { step } }), { leaseMs: SHORT_LEASE_MS, untilIdle: true })
    await next.ended
    const before = await stored(output)
    host.signal("SIGCONT")
    await until(() => frozen.isAborted(step))
    await assert.rejects(frozen.call("append", [output, ["late"]], { fence }), { type: "producer-fenced" })
    await assert.rejects(frozen.write(output, ["late"], { fence, errorMessage: "failed" }), { type: "producer-fenced" })
    thaw.resolve()
    await subject.send("PUT", "b", [3])
    await untilSeen(frozen, "b", [3])
    await stop(frozen)
    assert.deepEqual(seen(frozen, "a"), [1])
    assert.deepEqual([...new Set(before)], ["before", 1, 2])
    assert.deepEqual(await stored(output), before)
  })

  test("a delivery's fence bears lost responses, and any number of writes", async () => {
    const subject = await subjectWith({ a: [1] })
    const output = `tests/${randomUUID()}`
    await request("PUT", output)
    const faults = ["drop response"]
    const proxy = await startProxy(nodes[0], ({ method, url }) => (method === "POST" && url.endsWith(output) ? faults.shift() : undefined))
    async function handle({ step }) {
      await worker.call("append", [output, [1]], { fence: { step } })
      await worker.write(output, [2, 3], { fence: { step } })
      await worker.call("append", [output, [4]], { fence: { step } })
    }
    const worker = await subject.work(handle, { client: { nodes: [proxy.url] }, untilIdle: true })
    await worker.ended
    assert.deepEqual([await stored(output), faults], [[1, 2, 3, 4], []])
  })

  test("a worker outlasts a failed node, an outage and broken responses", async () => {
    const subject = await subjectWith({ a: [1] })
    const down = new Set()
    const faults = { bulk: ["cut response", "drop response", "502"], report: ["drop response", "drop request"] }
    const choose = (index) => ({ url }) => (down.has(index) ? "drop request" : faults[url.split("/").at(-1)]?.shift())
    const proxies = await Promise.all(range(2).map((index) => startProxy(nodes[index], choose(index))))
    const worker = await subject.work(undefined, { client: { nodes: proxies.map(({ url }) => url), retryForMs: 3000 }, leaseMs: 10_000 })
    async function untilHandled(message) {
      const { offset } = await subject.send("POST", "a", [message])
      await until(async () => (await subject.link("a"))?.acked_offset === offset, POLLING)
    }
    await until(() => worker.steps.length > 0)
    await untilHandled(2)
    down.add(0)
    await untilHandled(3)
    down.add(1)
    await until(() => worker.errors.some(({ stream }) => !stream))
    down.delete(0)
    await untilHandled(4)
    await stop(worker)
    assert.deepEqual([...new Set(seen(worker, "a"))], [1, 2, 3, 4])
    assert.deepEqual(faults, { bulk: [], report: [] })
  })

  test("a worker takes over a subscription whose creator's token has expired", async () => {
    const subject = await subjectWith({ a: [1] })
    let isCutOff = false
    const proxy = await startProxy(nodes[0], ({ url }) => (isCutOff && url.endsWith("/take") ? "drop request" : undefined))
    const worker = await subject.work(undefined, { client: { nodes: [proxy.url] } })
    await untilSeen(worker, "a", [1])
    isCutOff = true
    await until(() => proxy.counts["drop request"])
    await subject.control("DELETE")
    const settings = { type: "worker", pattern: subject.pattern, lease_ttl_ms: LONG_LEASE_MS }
    await eventually(() => request("PUT", `__ds/subscriptions/${subject.name}`, settings, { authorization: `Bearer ${jwt(2, "all:/")}` }))
    await until(async () => (await subject.control("GET")).json.suspended, POLLING)
    isCutOff = false
    await untilSeen(worker, "a", [1, 1])
    await stop(worker)
  })

  test("a webhook starts the same handler, and a forged one nothing", async () => {
    const subject = await subjectWith({ a: [1, "bad", 3] })
    const receiver = await sharedHost.connect()
    const created = withResolvers()
    let last
    const server = createServer(async (request, response) => {
      last = [await text(request), request.headers]
      await created.promise
      response.writeHead(await receiver.receive(...last).catch(() => 500)).end()
    })
    const options = { url: `http://127.0.0.1:${await listen(server)}/`, headers: { "x-test": "sent" } }
    await receiver.start("receiver", subject.name, subject.pattern, options, (step) => step.attempt === 1 && failAt("bad")(step))
    created.resolve()
    await untilSeen(receiver, "a", [1, "bad", "bad", 3])
    await subject.send("POST", "a", [4], { "stream-closed": "true" })
    await untilSeen(receiver, "a", [1, "bad", "bad", 3, 4, "close"])
    const [body, headers] = last
    assert.equal(headers["x-test"], "sent")
    assert.equal(await receiver.receive(body, headers), 202)
    assert.equal(await receiver.receive(`${body} `, headers), 401)
    assert.equal(await receiver.receive(body, {}), 401)
    await subject.control("DELETE")
  })

  test("a root has its own subscription", async () => {
    const [red, blue] = ["teams/red", "teams/blue"]
    const subject = await subjectWith({ a: [1] }, red)
    await request("PUT", subject.stream("a").replace(red, blue), [2])
    const worker = await subject.drain({ root: red, client: { token: jwt(600, `all:${red}`) } })
    assert.deepEqual(worker.steps.map(({ stream, message }) => [stream, message]), [[subject.stream("a"), 1]])
    assert.equal((await subject.link("a")).acked_offset, worker.steps[0].offset)
  })

  test("a refusal ends the worker", async () => {
    const subject = await subjectWith({ a: [1] })
    await assert.rejects(subject.drain({ client: { token: "wrong" } }), { type: "login-needed" })
    await assert.rejects(subject.drain({ client: { token: jwt(600, "read:tests") } }), { type: "forbidden" })
    await subject.drain()
    subject.pattern += "/other"
    await assert.rejects(subject.drain(), { type: "subscription-already-exists", message: /has the pattern/ })
  })

  test("bad arguments are refused", async () => {
    const client = await sharedHost.connect()
    const name = randomUUID()
    const mistakes = [
      ["work", "", "a/*", {}],
      ["work", "..", "a/*", {}],
      ["work", 1, "a/*", {}],
      ["work", name, ["a/*"], {}],
      ["work", name, "a/*", { concurrency: 0 }],
      ["work", name, "a/*", { concurrency: 1.5 }],
      ["work", name, "a/*", { onClose: "no function" }],
      ["receiver", name, "a/*", {}],
    ]
    for (const values of mistakes) await assert.rejects(client.start(...values), { type: "bad argument" }, JSON.stringify(values))
    for (const [pattern, options] of [["chat-*", {}], ["a/*", { start: "end" }], ["a/*", { leaseMs: 1 }]]) {
      await assert.rejects(client.start("work", name, pattern, options), { type: "invalid-request" }, JSON.stringify(options))
    }
  })
}, { concurrency: CASES_AT_ONCE })
