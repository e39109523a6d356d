// The TypeScript package, without its adapter for the AI SDK.
import assert from "node:assert/strict"
import { once } from "node:events"
import { createServer } from "node:http"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { DurableStream, IdempotentProducer } from "@durable-streams/client"
import { RestartError, Weir } from "weir-client"
import { listen } from "../kit/node/ports.mjs"
import { until } from "../kit/node/waiting.mjs"
import { FAULTS, isBulk, randomFaults, seeded, startProxy } from "./proxy.mjs"
import { describe, jwt, newName, nodes, range, sharing, stored, test, token, weir } from "./support.mjs"

const TEXT = `Grüße 🌊 \u2028 \u0085 \r\n data: "x" \\ \ud800`
/** For a client that must meet only the faults of its test. On a busy machine, the default timeout would be one more. */
const UNHURRIED = { token, timeoutMs: 100_000 }

async function collect(batches) {
  const messages = []
  for await (const batch of batches) messages.push(...batch.messages)
  return messages
}

async function created(messages, options) {
  const name = newName()
  return { name, ...(await weir.create(name, { messages, ...options })) }
}

/** A client whose next requests with this method meet these faults. */
async function meeting(method, faults, options) {
  const proxy = await startProxy(nodes[0], (request) => (request.method === method ? faults.shift() : undefined))
  return new Weir({ nodes: proxy.url, ...UNHURRIED, ...options })
}

await describe("the client", () => {
  test("writers and followers deliver each message once behind faulty proxies", async () => {
    const random = seeded(Number(process.env.SEED))
    const chooseRandomly = randomFaults(random)
    // Every fault meets appends on the bulk route, whatever the seed.
    const bulkFaults = FAULTS.flatMap((fault) => [undefined, fault])
    const hasAppends = (request, body) => isBulk(request) && body.includes("producer-seq")
    const choose = (request, body) => (hasAppends(request, body) && bulkFaults.length > 0 ? bulkFaults.shift() : chooseRandomly(request))
    const proxies = await Promise.all(nodes.map((node) => startProxy(node, choose, random)))
    const faulty = new Weir({ nodes: proxies.map(({ url }) => url), token, timeoutMs: 1500, retryForMs: 300_000 })
    async function exchange() {
      const name = newName()
      const messages = range(200).map((n) => (n % 67 ? [n, TEXT] : { large: "x".repeat(random() * 400_000) }))
      const followed = collect(faulty.follow(name, { waitForStream: true }))
      const writer = await faulty.writer(name, { create: { writerTimeoutSeconds: 300 } })
      for (const message of messages) {
        writer.append(message)
        await (random() < 0.05 ? writer.flush() : sleep(random() * 10))
      }
      await writer.close()
      assert.deepEqual(await stored(name), messages)
      assert.deepEqual(await followed, messages)
      assert.deepEqual((await faulty.read(name)).messages, messages)
    }
    async function appendSingly() {
      const { name } = await created()
      for (const n of range(12)) await faulty.append(name, [n])
      assert.deepEqual(await stored(name), range(12))
      await faulty.delete(name)
      assert.equal(await weir.head(name), undefined)
    }
    async function meetBulkFaults() {
      const { name } = await created()
      const writer = await faulty.writer(name)
      let count = 0
      await until(() => (writer.append(count++), bulkFaults.length === 0))
      await writer.close()
      assert.deepEqual(await stored(name), range(count))
    }
    await Promise.all([meetBulkFaults(), ...range(10).map(exchange), ...range(4).map(appendSingly)])
    for (const fault of FAULTS) assert.ok(proxies.some(({ counts }) => counts[fault] > 0), fault)
  })

  test("fetch repeats a write only where that is safe", async () => {
    const { name } = await created()
    const post = { method: "POST", headers: { "Content-Type": "application/json" } }
    const client = await meeting("POST", ["drop response", "502"])
    await assert.rejects(client.fetch(client.url(name), { ...post, body: "1" }), { type: "outcome-unknown", isOutcomeUnknown: true })
    assert.equal((await client.fetch(new Request(client.url(name), { ...post, body: "2" }))).status, 502)
    const pastDeadNode = new Weir({ nodes: ["http://127.0.0.1:2", nodes[1]], ...UNHURRIED })
    assert.equal((await pastDeadNode.fetch(`/v1/stream/${name}`, { ...post, body: new Blob(["3"]).stream() })).status, 204)
    assert.deepEqual(await stored(name), [1, 2, 3])
    await assert.rejects(weir.fetch("http://127.0.0.1:2/v1/streams"), /none of the nodes/)

    const hopeless = await meeting("POST", Array(1000).fill("drop response"), { retryForMs: 300 })
    await assert.rejects(hopeless.append(name, [4]), { type: "outcome-unknown" })
    assert.deepEqual(await stored(name), [1, 2, 3, 4])
  })

  test("a write follows no redirect", async () => {
    const { name } = await created()
    const balancer = createServer((request, response) => response.writeHead(301, { Location: url, Connection: "close" }).end())
    const port = await listen(balancer)
    const url = await weir.link(name, 600)
    await assert.rejects(new Weir({ nodes: `http://127.0.0.1:${port}` }).append(name, [1]), { type: "redirected" })
  })

  test("a follower guesses no format if a proxy has dropped Weir's headers", async () => {
    async function dropping(...request) {
      const response = await fetch(...request)
      const headers = [...response.headers].filter(([name]) => !name.startsWith("weir-"))
      return new Response(response.body, { status: response.status, headers })
    }
    const { name } = await created(["1234"], { contentType: "text/plain", closed: true })
    await assert.rejects(collect(new Weir({ nodes, token, fetch: dropping }).follow(name)), { type: "unknown" })
  })

  test("a follower from now gets all of a stream that it has waited for", async () => {
    const name = newName()
    let polls = 0
    const counting = new Weir({ nodes, token, fetch: (...request) => fetch(...request).finally(() => polls++) })
    const followed = collect(counting.follow(name, { offset: "now", waitForStream: true }))
    await until(() => polls > 1)
    await weir.create(name, { messages: [1], closed: true })
    assert.deepEqual(await followed, [1])
  })

  test("fetch waits for Retry-After, and ends with its signal", async () => {
    const times = []
    const fetch = async () => (times.push(performance.now()), new Response("", { status: 429, headers: { "Retry-After": "1" } }))
    const aborted = new AbortController()
    const sent = new Weir({ nodes, fetch }).fetch("/v1/streams", { signal: aborted.signal })
    await until(() => times.length === 2)
    aborted.abort(new Error("enough"))
    await assert.rejects(sent, /enough/)
    assert.ok(times[1] - times[0] > 990)
  })

  test("the official producer loses nothing over fetch", async () => {
    const { fetch, url } = await meeting("POST", ["drop response", "503", "cut request"]).then((client) => ({
      fetch: client.fetch,
      url: client.url("tests/official"),
    }))
    const producer = new IdempotentProducer(await DurableStream.create({ url, fetch, contentType: "application/json" }), "p", { fetch })
    for (const n of range(3)) await Promise.all([producer.append(String(n)), producer.flush()])
    assert.deepEqual(await stored("tests/official"), range(3))
  })

  test("a follower renews its JWT and its link", async () => {
    const { name } = await created([1])
    const calls = { token: 0, link: 0 }
    const page = new Weir({ nodes, token: () => (++calls.token === 2 ? assert.fail("the backend is down") : jwt(2)) })
    const link = () => (calls.link++, weir.link(name, 2))
    const followed = [collect(page.follow(name)), collect(new Weir({ nodes }).follow(name, { link }))]
    await until(() => calls.token > 2 && calls.link > 1)
    await weir.append(name, [2], { close: true })
    assert.deepEqual(await Promise.all(followed), [[1, 2], [1, 2]])
    await assert.rejects(collect(new Weir({ nodes, token: () => jwt(-10) }).follow(name)), { type: "login-needed", status: 401 })
    await assert.rejects(page.link(name, 60), TypeError)
  })

  test("a follower says when to start again", async () => {
    const reason = (reason) => (error) => error instanceof RestartError && error.reason === reason
    const { name, offset, incarnation } = await created([1])
    await weir.append(name, [{ total: 1 }], { snapshot: true, expectedOffset: offset })
    const second = await weir.append(name, [2])
    await weir.append(name, [3], { close: true })
    assert.deepEqual(await collect(weir.follow(name, { offset: "snapshot" })), [{ total: 1 }, 2, 3])
    assert.equal(await weir.trim(name, second.offset), second.offset)
    await assert.rejects(collect(weir.follow(name, { offset, incarnation })), reason("trimmed"))
    await assert.rejects(weir.read(name, { offset: "snapshot" }), reason("snapshot-trimmed"))
    const reasons = []
    const onRestart = (reason) => reasons.push(reason)
    assert.deepEqual(await collect(weir.follow(name, { offset: "snapshot", onRestart })), [3])

    await weir.delete(name)
    await assert.rejects(collect(weir.follow(name)), { type: "stream-not-found" })
    await weir.create(name, { messages: range(9) })
    const batches = weir.follow(name, { offset, incarnation, onRestart, waitForStream: true })
    assert.deepEqual((await batches.next()).value.messages, range(9))
    await weir.delete(name)
    const rest = collect(batches)
    await until(() => reasons.length === 3)
    await weir.create(name, { messages: ["new"], closed: true })
    assert.deepEqual(await rest, ["new"])
    assert.deepEqual(reasons, ["snapshot-trimmed", "replaced", "deleted"])
  })

  test("an offset alone keeps a reader from continuing in a later stream", async () => {
    const { name, offset } = await created([1, 2])
    await weir.delete(name)
    await weir.create(name, { messages: [3, 4, 5], closed: true })
    const refusal = { name: "RestartError", reason: "replaced", type: "offset-gone", status: 410 }
    await assert.rejects(weir.read(name, { offset }), refusal)
    await assert.rejects(collect(weir.follow(name, { offset })), refusal)
    await assert.rejects(collect(weir.pagesBackwards(name, { before: offset })), refusal)
    const reasons = []
    assert.deepEqual(await collect(weir.follow(name, { offset, onRestart: (reason) => reasons.push(reason) })), [3, 4, 5])
    assert.deepEqual(reasons, ["replaced"])
  })

  test("a snapshot needs the offset that it sums up", async () => {
    const { name, offset } = await created([1])
    await weir.append(name, [2])
    await assert.rejects(weir.append(name, [{ total: 1 }], { snapshot: true }), { name: "TypeError", message: /expectedOffset/ })
    await assert.rejects(weir.append(name, [{ total: 1 }], { snapshot: true, expectedOffset: offset }), { type: "offset-mismatch" })
    assert.deepEqual(await stored(name), [1, 2])
  })

  test("a create with messages can be repeated, and only one of two with different messages succeeds", async () => {
    const [repeated, raced] = [newName(), newName()]
    await (await meeting("PUT", ["drop response"])).create(repeated, { messages: [1] })
    await weir.withWriter(repeated, { create: { messages: [2] } }, (writer) => writer.append(3))
    assert.deepEqual(await stored(repeated), [1, 3])
    const create = (n) => weir.create(raced, { messages: [n] }).then(() => n, ({ type }) => type)
    const outcomes = await Promise.all(range(2).map(create))
    assert.deepEqual(outcomes.toSorted(), [...(await stored(raced)), "stream-exists"])
  })

  test("a writer that may only append can release its stream, but cannot close it", async () => {
    const { name } = await created()
    const client = (grant) => new Weir({ nodes, ...UNHURRIED, token: jwt(600, `read+${grant}:tests`) })
    await client("append").withWriter(name, {}, (writer) => (writer.append(1), writer.release()))
    await assert.rejects(client("append").withWriter(name, {}, () => {}), { type: "producer-forbidden" })
    assert.equal((await weir.head(name)).closed, false)
    await client("append+create").withWriter(name, {}, (writer) => writer.append(2))
    assert.deepEqual(await collect(weir.follow(name)), [1, 2])
  })

  test("a caller that a node without authentication refuses does not try again", async () => {
    for (const type of ["not-local", "cross-site"]) {
      const refusal = { status: 403, headers: { "Content-Type": "application/problem+json", "Weir-Problem": type } }
      const fetch = async (_, { method }) => new Response(method === "HEAD" ? null : JSON.stringify({ type: `urn:weir:problem:${type}` }), refusal)
      const retries = []
      const client = new Weir({ nodes, fetch, onRetry: (retry) => retries.push(retry) })
      const calls = [client.head("a"), client.append("a", [1]), client.delete("a"), client.writer("a"), collect(client.follow("a", { waitForStream: true }))]
      await Promise.all(calls.map((call) => assert.rejects(call, { type, status: 403, isOutcomeUnknown: false })))
      assert.deepEqual(retries, [])
    }
  })

  test("a writer's signal aborts on a close, and it stores nothing after a failure", async () => {
    for (const [end, type] of [["close", "stream-closed"], ["delete", "stream-not-found"]]) {
      const name = newName()
      const writer = await weir.writer(name, { create: {} })
      const aborted = once(writer.signal, "abort")
      await weir[end](name)
      await Promise.all([aborted, until(() => writer.signal.aborted)])
      assert.throws(() => writer.append(1), { type })
      await assert.rejects(writer.flush(), { type })
    }
    const { name } = await created()
    const writer = await weir.writer(name)
    await weir.delete(name)
    await weir.create(name)
    writer.append(1)
    await assert.rejects(writer.close(), { type: "incarnation-mismatch" })
    assert.deepEqual(await stored(name), [])
  })

  test("an idle writer keeps its stream open until it is released", async () => {
    const name = newName()
    const writer = await weir.writer(name, { create: { writerTimeoutSeconds: 16 } })
    const marker = await created([], { writerTimeoutSeconds: 18 })
    await collect(weir.follow(marker.name))
    writer.append(1)
    await writer.release()
    let last
    for await (last of weir.follow(name));
    assert.deepEqual([last.closed, last.abandoned, await stored(name)], [true, true, [1]])
  })

  test("text and bytes stay as they are", async () => {
    for (const [contentType, message, whole] of [
      ["text/plain", " a\nü ", (all) => all.join("")],
      ["application/octet-stream", new Uint8Array([0, 255, 10]), (all) => new Uint8Array(Buffer.concat(all))],
    ]) {
      const name = newName()
      const writer = await weir.writer(name, { create: { contentType } })
      assert.throws(() => writer.append({}), TypeError)
      writer.append(message)
      await writer.close()
      assert.deepEqual([whole(await collect(weir.follow(name))), whole(await stored(name))], [message, message])
    }
  })

  test("names stay text, and cannot leave their prefix", async () => {
    const name = `${newName()}/a b?c#d%2F+ü`
    await weir.create(name, { messages: [1] })
    assert.deepEqual((await weir.list({ prefix: name })).streams.map(({ name }) => name), [name])
    assert.deepEqual(await (await fetch(await weir.link(name, 60))).json(), [1])
    await weir.create(`${name}/fork`, { fork: { source: name } })
    assert.deepEqual(await stored(`${name}/fork`), [1])
    for (const bad of ["", "a/../b", "a/.", "/a", "__ds/subscriptions/a"]) {
      await assert.rejects(weir.create(bad), { type: "invalid-name" })
    }
  })

  test("lists, usage, pages and preconditions", async () => {
    const prefix = newName()
    for (const name of ["a", "b/1", "b/2", "c"]) await weir.create(`${prefix}/${name}`, { messages: range(5) })
    for (const [options, count] of [[{}, 4], [{ order: "updated" }, 4], [{ delimiter: "/" }, 3]]) {
      const names = []
      let after
      do {
        const page = await weir.list({ prefix: `${prefix}/`, limit: 2, after, ...options })
        names.push(...page.streams.map(({ name }) => name), ...page.prefixes)
        after = page.next
      } while (after)
      assert.deepEqual([names.length, new Set(names).size], [count, count])
    }
    assert.equal((await weir.usage(prefix)).bytes, 40)
    const name = `${prefix}/a`
    assert.deepEqual(await collect(weir.pagesBackwards(name, { size: 2 })), [3, 4, 1, 2, 0])
    assert.deepEqual((await weir.read(name, { tail: 1 })).messages, [4])
    assert.deepEqual((await weir.read(name, { maxBytes: 1 })).messages, [0])
    await assert.rejects(weir.append(name, [5], { expectedOffset: "-1" }), { type: "offset-mismatch", status: 409, isOutcomeUnknown: false })
    await weir.append(name, [5], { expectedOffset: (await weir.head(name)).offset })
    assert.deepEqual(await stored(name), range(6))
  })

  test("withWriter closes the stream, and after an exception leaves no reader waiting", async () => {
    const [complete, told, timed, released] = range(4).map(newName)
    const errorMessage = "failed"
    function fail(writer) {
      writer.append(1)
      throw new Error("the model broke")
    }
    assert.equal(await weir.withWriter(complete, { create: {}, errorMessage }, (writer) => writer.append(1) ?? "result"), "result")
    await assert.rejects(weir.withWriter(told, { create: {}, errorMessage }, fail), /the model broke/)
    await assert.rejects(weir.withWriter(timed, { create: {} }, fail), /the model broke/)
    await weir.withWriter(released, { create: { writerTimeoutSeconds: 600 }, errorMessage }, (writer) => writer.release())
    const ends = await Promise.all([complete, told, released].map((name) => weir.read(name)))
    assert.deepEqual(ends.map(({ messages, closed }) => [messages, closed]), [[[1], true], [[1, "failed"], true], [[], false]])
    assert.deepEqual([await stored(timed), (await weir.head(timed)).writerTimeoutSeconds], [[1], 20])
    await assert.rejects(weir.writer(newName(), { create: { contentType: "text/plain" }, errorMessage: {} }), TypeError)
  })

  test("a message that is too large ends the stream with the error message", async () => {
    const name = newName()
    const write = (writer) => [1, "x".repeat(17e6), 2].forEach((message) => writer.append(message))
    await assert.rejects(weir.withWriter(name, { create: { writerTimeoutSeconds: 600 }, errorMessage: "failed" }, write), { type: "body-too-large" })
    assert.deepEqual(await collect(weir.follow(name)), [1, "failed"])
  })

  test("disconnect ends open writers as an exception would, and their close then fails", async () => {
    const client = new Weir({ nodes, token, sendIntervalMs: 600_000 })
    const names = [newName(), newName()]
    const writers = [await client.writer(names[0], { create: {}, errorMessage: "failed" }), await client.writer(names[1], { create: { writerTimeoutSeconds: 600 } })]
    for (const writer of writers) writer.append(1)
    await client.disconnect()
    const ends = await Promise.all(names.map((name) => weir.read(name)))
    assert.deepEqual(ends.map(({ messages, closed }) => [messages, closed]), [[[1, "failed"], true], [[1], false]])
    for (const writer of writers) await assert.rejects(writer.close(), /disconnect/)
  })

  test("a writer continues a stream that exists with other options, or as a fork", async () => {
    const { name: source } = await created([1], { ttlSeconds: 600 })
    const { name: fork } = await created([], { fork: { source } })
    for (const name of [source, fork]) {
      await weir.withWriter(name, { create: { ttlSeconds: 900 } }, (writer) => writer.append(2))
      assert.deepEqual(await stored(name), [1, 2])
      await assert.rejects(weir.writer(name, { create: { ttlSeconds: 600 } }), { type: "stream-closed" })
    }
    const text = await created([], { contentType: "text/plain" })
    await assert.rejects(weir.writer(text.name, { create: {} }), { type: "stream-exists" })
  })

  test("writers with the same fence do not interleave", async () => {
    const name = newName()
    const options = { create: {}, fence: "job ü", errorMessage: "failed" }
    const first = await weir.writer(name, options)
    first.append(1)
    await first.flush()
    const flushedAt = Date.now()
    await until(() => Date.now() > flushedAt)
    const second = await weir.writer(name, options)
    second.append(2)
    await second.flush()
    first.append(3)
    await assert.rejects(first.flush(), { type: "producer-fenced" })
    await second.close()
    assert.deepEqual(await stored(name), [1, 2])
  })

  test("a reader returns control while its stream is idle, and while Weir is silent", async () => {
    const { name, offset } = await created([1])
    const seen = []
    for await (const batch of weir.follow(name, { offset: null, incarnation: "", idleMs: 10 })) {
      if (!batch.upToDate) continue
      seen.push(batch.messages)
      if (seen.length <= 3) assert.equal(batch.offset, offset)
      if (seen.length === 3) await weir.append(name, [2], { close: true })
    }
    assert.deepEqual([seen.slice(0, 3), seen.flat()], [[[1], [], []], [1, 2]])
    let request
    const silent = new Weir({ nodes, timeoutMs: 600_000, fetch: (_, { signal }) => ((request = signal), new Promise(() => {})) })
    for await (const batch of silent.follow(name, { offset, idleMs: 10 })) {
      assert.deepEqual([batch.messages, batch.offset], [[], offset])
      if (request) break
    }
    assert.ok(request.aborted)
    await assert.rejects(collect(weir.follow(name, { idleMs: 0 })), RangeError)
  })

  test("a repeated conditional append returns its own end", async () => {
    for (const [contentType, own] of [["application/json", [TEXT, { a: [1.5] }]], ["text/plain", ["Grüße"]]]) {
      const name = newName()
      const start = await weir.create(name, { contentType, messages: ["first"] })
      let end
      const losesFirstResponse = async (url, init) => {
        const response = await fetch(url, init)
        if (end || init.method !== "POST") return response
        end = response.headers.get("stream-next-offset")
        await weir.append(name, ["other"], { contentType })
        throw new Error("lost")
      }
      const unlucky = new Weir({ nodes, ...UNHURRIED, fetch: losesFirstResponse })
      const { offset } = await unlucky.append(name, own, { contentType, expectedOffset: start.offset })
      assert.equal(offset, end)
    }
  })

  test("a repeated write spares a stream that was created again", async () => {
    for (const write of [
      (client, name) => client.append(name, [2]),
      (client, name) => client.close(name),
      (client, name, offset) => client.trim(name, offset),
      (client, name) => client.fetch(client.url(name), { method: "POST", headers: { "Stream-Closed": "true" } }),
    ]) {
      const { name, offset } = await created([1])
      let posts = 0
      const losesFirstResponse = async (url, init) => {
        const response = await fetch(url, init)
        if (init.method !== "POST" || posts++ > 0) return response
        await weir.delete(name)
        await weir.create(name, { messages: [7, 8] })
        throw new Error("lost")
      }
      const { status } = await write(new Weir({ nodes, ...UNHURRIED, fetch: losesFirstResponse }), name, offset).catch((error) => error)
      const { messages, closed } = await weir.read(name)
      assert.deepEqual([status, messages, closed], [412, [7, 8], false])
    }
  })

  test("fetch lets no append overtake the first one of an epoch", async () => {
    const { name } = await created([])
    const post = (epoch, seq) => {
      const headers = { "content-type": "application/json", "producer-id": "p", "producer-epoch": epoch, "producer-seq": seq }
      return weir.fetch(weir.url(name), { method: "POST", headers, body: `${epoch}${seq}` })
    }
    await post(1, 0)
    await Promise.all([post(2, 0), post(2, 1)])
    assert.deepEqual(await stored(name), [10, 20, 21])
  })

  test("a write needs no permission to read", async () => {
    const { name, offset } = await created([1])
    await (await meeting("POST", ["drop response"], { token: jwt(600, "append:tests") })).append(name, [2])
    await new Weir({ nodes, token: jwt(600, "delete:tests") }).trim(name, offset)
    assert.deepEqual(await stored(name), [2])
  })

  for (const shares of [true, false]) {
    test(`an idle writer survives a full disk (shares requests: ${shares})`, async () => {
      let keepAlives = 0
      const problem = { type: "urn:weir:problem:storage-full" }
      const refusesOne = async (url, init) => {
        const isKeepAlive = init.headers.has("weir-keep-alive") || init.body?.includes("weir-keep-alive")
        if (!isKeepAlive || keepAlives++ > 0) return fetch(url, init)
        if (!isBulk({ url })) return Response.json(problem, { status: 507 })
        const line = JSON.stringify({ item: 0, status: 507, problem })
        return new Response(`${line}\n`, { headers: { "content-type": "application/x-ndjson" } })
      }
      const { name } = await created([], { writerTimeoutSeconds: 300 })
      const client = new Weir({ nodes, token, fetch: refusesOne })
      const writer = await (shares ? sharing(client) : client).writer(name)
      await until(() => keepAlives > 1 || writer.signal.aborted)
      await writer.close()
    })
  }

  test("the halves of a surrogate pair are joined across messages, and a lone half is replaced", async () => {
    const pieces = ["a\ud83c", "", "\udf0a\ud83c", "b\ud83c", Uint8Array.of(99), "\ud83c"]
    const text = "a🌊\ufffdb\ufffdc\ufffd"
    const { name } = await created(pieces, { contentType: "text/plain" })
    for (const end of ["release", "close"]) {
      const writer = await weir.writer(name)
      for (const piece of pieces) {
        writer.append(piece)
        await writer.flush()
      }
      await writer[end]()
    }
    assert.deepEqual(await stored(name), [text.repeat(3)])
  })

  test("writers and followers outlast any passing 5xx of a proxy", async () => {
    for (const status of [500, 521, 530, 599]) {
      let failures = 0
      const cdn = async (...request) => (failures-- > 0 ? new Response("<html></html>", { status }) : fetch(...request))
      const { name } = await created()
      const writer = await sharing(new Weir({ nodes, token, fetch: cdn })).writer(name)
      failures = 4
      writer.append(1)
      await writer.close()
      failures = 2
      assert.deepEqual(await collect(new Weir({ nodes, token, fetch: cdn, retryForMs: 0 }).follow(name)), [1])
    }
  })

  test("a follower that waits ends with its signal", async () => {
    const { name } = await created()
    const ended = new AbortController()
    const batches = new Weir({ nodes, token, timeoutMs: 3_600_000 }).follow(name, { signal: ended.signal })
    await batches.next()
    const next = batches.next()
    await weir.head(name)
    ended.abort(new Error("enough"))
    await assert.rejects(next, /enough/)
  })

  test("a proxy's 404 does not mean that the stream is missing", async () => {
    const lost = new Weir({ nodes, fetch: async () => new Response(null, { status: 404 }) })
    await assert.rejects(lost.delete(newName()), { type: "unknown", status: 404 })
    await assert.rejects(lost.head(newName()), { type: "unknown" })
  })

  test("another server's JSON is neither a list nor a usage", async () => {
    const lost = new Weir({ nodes, fetch: async () => Response.json({ status: "ok" }) })
    await assert.rejects(lost.list(), { type: "unknown" })
    await assert.rejects(lost.usage("tests"), { type: "unknown" })
  })

  test("a wrong path does not mean that the stream is missing", async () => {
    const lost = new Weir({ nodes: nodes.map((node) => `${node}/weir`), token })
    await assert.rejects(lost.head(newName()), { status: 404 })
    await assert.rejects(lost.delete(newName()), { status: 404 })
    await assert.rejects(lost.delete(newName(), { incarnation: "1" }), { type: "unknown-path" })
  })

  test("a token that only writes finds a stream missing", async () => {
    assert.equal(await new Weir({ nodes, token: jwt(600, "append:tests") }).head(newName()), undefined)
  })

  test("a writer with its own requests finds its stream missing", async () => {
    const name = newName()
    const writer = await new Weir({ nodes, token, fetch }).writer(name, { create: {} })
    await weir.delete(name)
    await until(() => writer.signal.aborted)
    assert.equal(writer.signal.reason.type, "stream-not-found")
  })

  test("only a signed webhook of the right subscription verifies", async () => {
    let signed
    const receiver = createServer(async (request, response) => {
      signed = { headers: request.headers, body: await text(request) }
      response.setHeader("Connection", "close").end(`{"done":true}`)
    })
    const port = await listen(receiver)
    const url = `http://127.0.0.1:${port}`
    const body = JSON.stringify({ type: "webhook", pattern: "hooked/*", webhook: { url } })
    await weir.fetch("/v1/stream/__ds/subscriptions/hook", { method: "PUT", body })
    await weir.create("hooked/1", { messages: [1] })
    await until(() => signed)
    const verify = (change, options = { subscription: "hook" }) =>
      weir.verifyWebhook(new Request(url, { method: "POST", ...signed, ...change }), options)
    assert.equal((await verify()).streams[0].path, "hooked/1")
    await assert.rejects(verify({ body: `${signed.body} ` }), { type: "invalid-webhook", status: 401 })
    await assert.rejects(verify({}, { subscription: "hook", root: "team" }), { type: "invalid-webhook", status: 403 })
  })
})
