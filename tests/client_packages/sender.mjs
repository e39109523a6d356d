// The sender that carries the messages of all writers of a TypeScript client.
import assert from "node:assert/strict"
import { AsyncLocalStorage } from "node:async_hooks"
import { setTimeout as sleep } from "node:timers/promises"
import { Weir } from "weir-client"
import { until } from "../kit/node/waiting.mjs"
import { isBulk } from "./proxy.mjs"
import { describe, jwt, newName, nodes, range, sharing, stored, test, token, weir, withResolvers } from "./support.mjs"

/** Longer than any test, so that nothing passes because a timer has run out. */
const NEVER_MS = 3_600_000

/** A client that records its writes. `intercept` may respond in place of the node. */
function observed(intercept = () => {}, { shares = true, ...options } = {}) {
  const [bulks, singles] = [[], []]
  async function observe(url, init) {
    const items = isBulk({ url }) ? JSON.parse(init.body) : undefined
    if (items) bulks.push(items)
    else if (init.method === "POST") singles.push(url)
    const pass = () => fetch(url, init)
    return (await intercept({ url, init, items, pass })) ?? pass()
  }
  const client = new Weir({ nodes, token, fetch: observe, timeoutMs: NEVER_MS, ...options })
  return { client: shares ? sharing(client) : client, bulks, singles }
}

function open(client, count, create = {}) {
  return Promise.all(range(count).map(newName).map(async (name) => Object.assign(await client.writer(name, { create }), { name })))
}

const write = (writer, message) => (writer.append(message), writer.flush())
const writeAll = (writers, message) => Promise.all(writers.map((writer) => write(writer, message)))
const streamsOf = (items) => items.map(({ stream }) => stream)
const nodeOf = (client) => new URL(client.url("any")).origin
const silence = () => new Promise(() => {})
const results = (body) => new Response(body, { headers: { "content-type": "application/x-ndjson" } })
const refusal = (item, status, type, headers) => `${JSON.stringify({ item, status, headers, problem: { type: `urn:weir:problem:${type}` } })}\n`

/** Stands in for a node that is never slow, and at which no writer timeout runs out. */
function acceptAll({ init, items }) {
  const headers = { "content-type": "application/json", "stream-next-offset": "1" }
  if (items) return results(items.map((_, item) => `${JSON.stringify({ item, status: 200, headers })}\n`).join(""))
  const timeout = init.headers.get("weir-writer-timeout")
  if (timeout) headers["weir-writer-timeout"] = timeout
  return new Response(null, { status: 201, headers })
}

async function assertStored(writers, messages) {
  for (const { name } of writers) assert.deepEqual(await stored(name), messages)
}

const page = (status, headers) => () => new Response("<html></html>", { status, headers })
const WITHOUT_ROUTE = {
  "a rewritten path": () => Response.json({ type: "urn:weir:problem:unknown-path" }, { status: 404, headers: { "content-type": "application/problem+json" } }),
  ...Object.fromEntries([200, 401, 403, 404, 405, 413, 502, 503].map((status) => [`a proxy's ${status}`, page(status)])),
  "a redirect": page(302, { location: "/login" }),
  "a CORS failure": () => Promise.reject(new TypeError("Failed to fetch")),
}

await describe("the sender", () => {
  test("writers share a request, and only later messages wait for the interval", async () => {
    const { client, bulks, singles } = observed(undefined, { sendIntervalMs: NEVER_MS })
    const writers = await open(client, 5)
    const { offset } = writers[0].position
    for (const writer of writers) writer.append(1)
    await until(() => writers.every(({ position }) => position.offset !== offset))
    assert.deepEqual(streamsOf(bulks[0]), writers.map(({ name }) => name))
    for (const writer of writers) writer.append(2)
    for (const n of range(10)) await write(writers[0], n)
    await assertStored(writers.slice(1), [1])
    await Promise.all(writers.map((writer) => writer.close()))
    await assertStored(writers.slice(1), [1, 2])
    assert.deepEqual(singles, [])
    for (const sendIntervalMs of [-1, NaN, Infinity]) assert.throws(() => new Weir({ nodes, sendIntervalMs }), RangeError)
  })

  test("rounds overlap only while they wait for disks and links", async () => {
    // The package does not export this, and real rounds would make it a test of the machine's speed.
    const { Rounds } = await import(new URL("rounds.js", import.meta.resolve("weir-client")))
    function atOnce(shortestMs, usualMs, hasWritten = true) {
      const rounds = new Rounds()
      rounds.end(rounds.begin(0), shortestMs, hasWritten)
      for (const second of range(25)) rounds.end(rounds.begin(second * 1000), second * 1000 + usualMs, hasWritten)
      let count = 0
      for (; rounds.freeAt() <= 25_000; count++) rounds.begin(25_000)
      assert.equal(rounds.freeAt(), 25_025)
      return count
    }
    assert.equal(atOnce(3, 4), 4, "a cloud")
    assert.equal(atOnce(3, 30), 1, "a busy cloud")
    assert.equal(atOnce(0.5, 1), 1, "loopback")
    assert.equal(atOnce(80, 80), 1, "a distant cluster")
    assert.equal(atOnce(3, 4, false), 1, "only checks")
  })

  test("requests stay within the server's limits", async () => {
    const { client, singles } = observed()
    const writers = await open(client, 15)
    await writeAll(writers, "€".repeat(30_000))
    await assertStored(writers, ["€".repeat(30_000)])
    assert.deepEqual(singles, [])

    const crowded = observed(acceptAll)
    await writeAll(await open(crowded.client, 1001), 1)
    assert.deepEqual(crowded.bulks.map(({ length }) => length), [1000, 1])
  })

  test("a slow item, a refused item and a large message hold up nobody", async () => {
    const { promise: released, resolve: release } = withResolvers()
    async function withSlowLine(response, index) {
      const lines = (await response.text()).split(/(?<=\n)/)
      async function start(output) {
        const send = (line) => new TextEncoder().encode(line).forEach((byte) => output.enqueue(Uint8Array.of(byte)))
        lines.filter((line) => JSON.parse(line).item !== index).forEach(send)
        await released
        lines.filter((line) => JSON.parse(line).item === index).forEach(send)
        output.close()
      }
      return results(new ReadableStream({ start }))
    }
    const { client, bulks } = observed(async ({ init, items, pass }) => {
      if (init.body?.length > 100_000) await released
      if (items && items[0].stream === slow.name) return withSlowLine(await pass(), 0)
    })
    const [slow, refused, large, other] = await open(client, 4)
    await weir.delete(refused.name)
    for (const writer of [slow, refused, other]) writer.append(0)
    large.append("x".repeat(100_000))
    await until(() => bulks.length > 0)
    await assert.rejects(refused.flush(), { type: "stream-not-found", status: 404, isOutcomeUnknown: false })
    assert.deepEqual(streamsOf(bulks[0]), [slow.name, refused.name, other.name])
    for (const n of [1, 2]) {
      other.append(n)
      await until(async () => (await stored(other.name)).includes(n))
    }
    release()
    await Promise.all([slow.flush(), large.flush()])
    await assertStored([slow], [0])
    await assertStored([large], ["x".repeat(100_000)])
  })

  test("behind a proxy that buffers, an unavailable stream does not keep others from their results", async () => {
    let down
    const intercept = ({ url, items = [] }) => (down && (url.endsWith(down) || streamsOf(items).includes(down)) ? silence() : undefined)
    const { client } = observed(intercept, { timeoutMs: 1500 })
    const [slow, other] = await open(client, 2)
    await write(other, 0)
    down = slow.name
    const late = write(slow, 1)
    await write(other, 1)
    down = undefined
    await late
    await assertStored([other], [0, 1])
  })

  test("an item without a result is repeated unchanged, and apart from fresh ones", async () => {
    const retries = []
    const cutsFirstResponse = async ({ items, pass }) => {
      if (!items || bulks.length > 1) return
      const lines = (await (await pass()).text()).split("\n")
      for (const writer of writers) writer.append(2)
      return results(`${lines.find((line) => JSON.parse(line).item === 0)}\n{"item":1,"status":2`)
    }
    const { client, bulks } = observed(cutsFirstResponse, { sendIntervalMs: 0, onRetry: ({ error }) => retries.push(error.type) })
    const writers = await open(client, 3)
    await writeAll(writers, 1)
    await writeAll(writers, 3)
    assert.deepEqual(bulks.slice(1).find((items) => streamsOf(items).includes(writers[1].name)), bulks[0].slice(1))
    assert.deepEqual(retries.slice(0, 2), ["outcome-unknown", "outcome-unknown"])
    await assertStored(writers, [1, 2, 3])
  })

  test("an item tries other nodes, and gives up in the end with what is known of its outcome", async () => {
    for (const type of ["unavailable", "outcome-unknown"]) {
      const left = []
      const options = { retryForMs: 60_000, onRetry: ({ node }) => left.push(node) }
      const { client } = observed(({ items }) => items && results(refusal(0, 503, type, { "retry-after": "61" })), options)
      const [writer] = await open(client, 1)
      await assert.rejects(write(writer, 1), { type, status: 503, isOutcomeUnknown: type === "outcome-unknown" })
      assert.notEqual(left.at(-1), left.at(-2))
    }
  })

  test("the repeats of an unavailable group take no other writer to a silent node", async () => {
    const { promise: reached, resolve: reach } = withResolvers()
    const { client } = observed(({ url, items }) => {
      if (!items) return
      if (!url.startsWith(first)) return reach(), silence()
      if (items[0].stream === unlucky.name) return results(refusal(0, 503, "unavailable"))
    })
    const [unlucky, other] = await open(client, 2)
    const first = nodeOf(client)
    unlucky.append(1)
    await reached
    assert.equal(nodeOf(client), first)
    await write(other, 1)
  })

  test("a call to an unavailable group takes no writer to a silent node", async () => {
    const nodesInUse = []
    const { client } = observed(({ url }) => {
      if (url.startsWith(nodes[0])) return new Response(null, { status: 503 })
      nodesInUse.push(nodeOf(client))
    })
    await client.head(newName())
    assert.equal(nodesInUse[0], nodes[0])
  })

  test("a call that fails at every node moves no writer", async () => {
    let attempts = 0
    const { client } = observed(() => new Response(null, { status: 503, headers: { "retry-after": attempts++ < nodes.length ? "0" : "3600" } }))
    await assert.rejects(client.head(newName()), { type: "unavailable" })
    assert.equal(nodeOf(client), nodes[0])
  })

  test("the items of a silent node stay together", async () => {
    const { client, bulks } = observed(({ items }) => (items && bulks.length === 1 ? silence() : undefined), { timeoutMs: 1500 })
    await writeAll(await open(client, 2), 1)
    assert.deepEqual(bulks[1], bulks[0])
  })

  test("a writer avoids a node that lacks its group, and the client leaves one that serves nothing", async () => {
    const headers = { "content-type": "application/json", "stream-next-offset": "1" }
    const refused = []
    let isDown = false
    const { client } = observed(({ url, items }) => {
      function line({ stream }, item) {
        const isServed = !url.startsWith(nodes[0]) || (!isDown && stream === other.name)
        if (isServed) return `${JSON.stringify({ item, status: 200, headers })}\n`
        refused.push(stream)
        return refusal(item, 503, "unavailable")
      }
      return items ? results(items.map(line).join("")) : new Response(null, { status: 201, headers })
    })
    const [unlucky, other] = await open(client, 2)
    for (const n of range(3)) await writeAll([unlucky, other], n)
    assert.deepEqual([refused, nodeOf(client)], [[unlucky.name], nodes[0]])
    isDown = true
    await write(other, 3)
    assert.equal(nodeOf(client), nodes[1])
  })

  test("a check that waits for its repetition delays neither a keep-alive nor a message", async () => {
    let laterItems
    function refusesChecks({ init, items }) {
      laterItems?.push(...(items ?? []))
      if (items?.[0].method !== "HEAD") return acceptAll({ init, items })
      laterItems = []
      return results(refusal(0, 429, "limit-reached", { "retry-after": "3000" }))
    }
    const { client } = observed(refusesChecks, { retryForMs: NEVER_MS })
    const [writer] = await open(client, 1, { writerTimeoutSeconds: 16 })
    const { signal } = writer
    await until(() => laterItems?.some(({ headers }) => headers["weir-keep-alive"]))
    await write(writer, 1)
    assert.equal(signal.aborted, false)
  })

  test("keep-alives do not wait for requests that hang", async () => {
    const { client, bulks } = observed((request) => (request.items ? silence() : acceptAll(request)), { retryForMs: NEVER_MS })
    // No timeout ends a request, so none of them is a repetition.
    client.connection.timeoutMs = () => NEVER_MS
    const [writer] = await open(client, 1, { writerTimeoutSeconds: 4 })
    writer.append(1)
    await until(() => bulks.flat().filter(({ headers }) => headers["weir-keep-alive"]).length >= 3)
  })

  test("the refusal alone tells a timeout from a stop", async () => {
    for (const abandoned of [true, false]) {
      const name = newName()
      let heads = 0
      const { client } = observed(async ({ init }) => {
        heads += init.method === "HEAD"
        if (init.method === "POST") await until(async () => (await weir.head(name)).closed)
      })
      const writer = await client.writer(name, { create: { writerTimeoutSeconds: abandoned ? 3 : 300 } })
      if (!abandoned) await weir.close(name)
      heads = 0
      await assert.rejects(write(writer, 1), { type: "stream-closed", abandoned })
      assert.equal(heads, 0)
    }
  })

  test("after 429, an item waits for Retry-After, and the client sends less often", async () => {
    const times = []
    const { client } = observed(({ init, items }) => {
      if (items && times.push(performance.now()) <= 4) return results(refusal(0, 429, "limit-reached", { "retry-after": "1" }))
      return acceptAll({ init, items })
    })
    const [writer] = await open(client, 1)
    await write(writer, 1)
    assert.ok(times[1] - times[0] > 990)
    const began = performance.now()
    await until(() => (writer.append(2), times.length >= 10))
    // Four refusals raise the interval to 400 ms, and it halves every 5 s. A timer may be 1 ms early.
    const leastIntervalMs = 400 / 2 ** ((times[9] - times[0]) / 5000) - 1
    assert.ok(times[9] - began > 4 * leastIntervalMs)
    await writer.close()
  })

  test("each writer renews a refused token in the context that has opened it, and then shares requests again", async () => {
    const user = new AsyncLocalStorage()
    const users = []
    const expires = ({ items, init }) => void (items && users.length === 3 && init.headers.set("authorization", `Bearer ${jwt(-10)}`))
    const { client, bulks, singles } = observed(expires, { token: () => (users.push(user.getStore()), token) })
    const writers = (await Promise.all(range(3).map((n) => user.run(n, open, client, 1)))).flat()
    await user.run("other", writeAll, writers, 1)
    bulks.length = 0
    await writeAll(writers, 2)
    assert.deepEqual([users, bulks[0].length, singles], [[0, 1, 2, 0, 1, 2], 3, []])
  })

  for (const [what, respond] of Object.entries(WITHOUT_ROUTE)) {
    test(`${what} leads to single appends, until the route is there`, async () => {
      let hasRoute = false
      const { client, bulks, singles } = observed(({ items }) => (items && !hasRoute ? respond() : undefined))
      const writers = await open(client, 2)
      let count = 0
      while (count < 3) await writeAll(writers, count++)
      assert.ok(singles.length >= 6)
      hasRoute = true
      await until(async () => (await writeAll(writers, count++), bulks.at(-1)[0].json?.[0] === count - 1))
      await assertStored(writers, range(count))
    })
  }

  test("a single append decides, even for a client that repeats nothing", async () => {
    for (const respond of Object.values(WITHOUT_ROUTE)) {
      const headers = { "content-type": "application/json", "stream-next-offset": "1" }
      const { client, singles } = observed(({ items }) => (items ? respond() : new Response(null, { status: 201, headers })), { retryForMs: 0 })
      await writeAll(await open(client, 1), 1)
      assert.equal(singles.length, 1)
    }
  })

  test("a node without the route does not keep a client from the route of the next", async () => {
    let isDown = false
    const { client, bulks } = observed(({ url, items }) => {
      if (url.startsWith(nodes[0]) && (isDown || items)) return WITHOUT_ROUTE[isDown ? "a CORS failure" : "a rewritten path"]()
    })
    const writers = await open(client, 1)
    await writeAll(writers, 1)
    isDown = true
    await writeAll(writers, 2)
    assert.ok(bulks.flat().some(({ json }) => json?.[0] === 2))
    await assertStored(writers, [1, 2])
  })

  for (const shares of [true, false]) {
    test(`single appends have a bounded rate, and do not wait for each other (shares requests: ${shares})`, async () => {
      const { promise: released, resolve: release } = withResolvers()
      async function holdsAppends({ items, init }) {
        if (items) return WITHOUT_ROUTE["a rewritten path"]()
        if (singles.length === 500) release()
        if (init.method === "POST") await released
        return acceptAll({ init })
      }
      const { client, singles } = observed(holdsAppends, { shares })
      const writers = await open(client, 500)
      const began = performance.now()
      await writeAll(writers, 1)
      assert.ok(performance.now() - began > 400)
    })
  }

  test("a custom fetch gets each request of a writer with its stream's URL, and in its async context", async () => {
    const user = new AsyncLocalStorage()
    // So many must wait for their turns.
    const kindsByUser = new Map(range(25).map((n) => [`user-${n}`, new Set()]))
    const strays = []
    async function asUser(url, init) {
      const name = user.getStore()
      if (!url.endsWith(`/v1/stream/${name}`)) strays.push({ name, url })
      const kind = ["weir-keep-alive", "stream-closed"].find((header) => init.headers.has(header)) ?? init.method
      const kinds = kindsByUser.get(name)
      const isFirst = !kinds.has(kind)
      kinds.add(kind)
      return isFirst ? new Response(null, { status: 503 }) : acceptAll({ init })
    }
    const client = new Weir({ nodes: nodes[0], fetch: asUser })
    async function reply(name, kinds) {
      const writer = await client.writer(name, { create: { writerTimeoutSeconds: 4 } })
      writer.signal.throwIfAborted()
      writer.append(1)
      await until(() => (assert.deepEqual(strays, []), ["POST", "HEAD", "weir-keep-alive"].every((kind) => kinds.has(kind))))
      await write(writer, 2)
      await writer.close()
    }
    await Promise.all([...kindsByUser].map(([name, kinds]) => user.run(name, reply, name, kinds)))
    assert.deepEqual(strays, [])
  })

  test("ready waits while the queue is full, and fails with the writer", async () => {
    const { promise: released, resolve: release } = withResolvers()
    const { client, singles } = observed(({ init }) => (init.method === "POST" ? released : undefined))
    const [kept, deleted] = await open(client, 2)
    const messages = range(8).map((n) => String(n).repeat(200_000))
    for (const writer of [kept, deleted]) {
      writer.append(messages[0])
      await writer.ready()
      for (const message of messages.slice(1)) writer.append(message)
    }
    const waits = [kept.ready(), assert.rejects(deleted.ready(), { type: "stream-not-found" })]
    await until(() => singles.length === 2)
    await weir.delete(deleted.name)
    assert.equal(await Promise.race([...waits, sleep(0, "waiting")]), "waiting")
    release()
    await Promise.all(waits)
    await assert.rejects(deleted.ready(), { type: "stream-not-found" })
    await kept.close()
    await assertStored([kept], messages)
  })

  test("idle writers are checked together, and only if their signal is in use", async () => {
    const { client, bulks } = observed()
    const [unwatched, ...watched] = await open(client, 4)
    const signals = watched.map(({ signal }) => signal)
    await until(() => bulks.length > 0)
    assert.deepEqual(bulks[0].map(({ method, stream }) => [method, stream]), watched.map(({ name }) => ["HEAD", name]))
    await Promise.all([unwatched, ...watched].map(({ name }) => weir.close(name)))
    await until(() => signals.every(({ aborted }) => aborted))
    // This also keeps the writers from being garbage-collected, which would end their checks.
    for (const writer of watched) assert.equal(writer.signal.reason.type, "stream-closed")
  })

  test("a message waits for the interval only until a keep-alive is due", async () => {
    const { client, bulks } = observed(acceptAll, { sendIntervalMs: NEVER_MS })
    const [busy, idle] = await open(client, 2, { writerTimeoutSeconds: 16 })
    for (const writer of [busy, idle]) writer.append(1)
    // A flush before the first request would not begin the interval.
    await until(() => bulks.flat().some(({ json }) => json))
    await Promise.all([busy.flush(), idle.flush()])
    await writeAll([busy, idle], 2)
    busy.append(3)
    bulks.length = 0
    await until(() => streamsOf(bulks.flat()).includes(idle.name))
    assert.deepEqual(bulks[0][0].json, [3])
  })

  for (const [abandoned, isIdle, hasRoute] of range(8).map((bits) => [1, 2, 4].map((bit) => Boolean(bits & bit)))) {
    test(`a writer tells a timeout from a stop: ${JSON.stringify({ abandoned, isIdle, hasRoute })}`, async () => {
      const { promise: released, resolve: release } = withResolvers()
      const { client } = observed(async ({ init, items }) => {
        if (init.method !== "PUT") await released
        if (items && !hasRoute) return WITHOUT_ROUTE["a rewritten path"]()
      })
      const [writer] = await open(client, 1, { writerTimeoutSeconds: abandoned ? 3 : 600 })
      if (!isIdle) writer.append(1)
      const { signal } = writer
      await (abandoned ? until(async () => (await weir.head(writer.name)).closed) : weir.close(writer.name))
      release()
      await until(() => signal.aborted)
      const expected = { type: "stream-closed", status: 409, abandoned }
      await assert.rejects(writer.flush(), expected)
      await assert.rejects(weir.writer(writer.name), expected)
      assert.equal(signal.reason.message.includes("writer timeout"), abandoned)
    })
  }
})
