// What a reply stores and sends, by the cases that both packages share, and what becomes of it when Weir is out of reach.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { Weir } from "weir-client"
import { INTERRUPTED, readReply, respond, resume, stop } from "weir-client/ai"
import { until } from "../kit/node/waiting.mjs"
import { application, asJson, script, textOf } from "./chat.mjs"
import { describe, drainUnhurried, jwt, newName, nodes, range, sharing, stored, test, token, weir, withResolvers } from "./support.mjs"

const { cases } = JSON.parse(readFileSync("replies.json"))
const isVersion6 = JSON.parse(readFileSync("node_modules/ai/package.json")).version.startsWith("6.")
const BEGUN = [{ type: "start", messageId: "m" }, { type: "text-start", id: "t" }, { type: "text-delta", id: "t", delta: "one " }]
const MORE = { type: "text-delta", id: "t", delta: "two" }
const question = { text: "Count" }

const warnings = []
console.warn = (warning) => warnings.push(warning)

const refuse = () => Promise.reject(new TypeError("connection refused"))
const hang = () => new Promise(() => {})
const isLive = (url) => url.includes("live=sse")
const relayed = (options) => ({ name: newName(), messages: [], mode: "relay", writerTimeoutSeconds: 600, generate: () => ReadableStream.from(BEGUN), ...options })

/** A client whose only faults are those of `intercept`. The shared client rides out any others. */
function faulty(intercept, options) {
  return new Weir({ nodes, token, timeoutMs: 600_000, fetch: (url, init) => intercept(url, init) ?? weir.fetch(url, init), ...options })
}

async function chunksOf(response) {
  const events = (await response.text()).split("\n\n").filter((event) => event && event !== ":")
  assert.equal(events.pop(), "data: [DONE]")
  return events.map((event) => JSON.parse(event.replace(/^data: /, "")))
}

async function writeCase(name, { messages, chunks, end, stored: expected }, options) {
  if (!chunks) {
    const ending = end === "close" ? { closed: true } : { writerTimeoutSeconds: 1 }
    // A create that is repeated may find its stream abandoned.
    await weir.create(name, { messages: expected, ...ending }).catch(({ status }) => assert.equal(status, 409))
    return until(async () => (await weir.head(name)).closed)
  }
  async function* model() {
    yield* chunks
    if (end === "throw") throw new Error("a secret")
    if (end === "stop") await hang()
  }
  const response = await respond(weir, relayed({ name, messages, generate: () => ReadableStream.from(model()), onError() {}, ...options }))
  if (end === "stop") {
    await until(async () => (await stored(name)).length === expected.length)
    await stop(weir, name)
  }
  return chunksOf(response)
}

async function checkCase(shared, instant) {
  const [name, written] = [newName(), []]
  const sent = await writeCase(name, shared, { instant, onEnd: (ended) => written.push(ended) })
  const reply = await readReply(weir, name)
  if (shared.chunks) assert.deepEqual([written, sent.at(-1).type], [[reply], shared.replayed.at(-1).type])
  const expected = JSON.parse(JSON.stringify(shared).replaceAll("GENERATED", reply.message.id))
  assert.deepEqual(await stored(name), expected.stored)
  const parts = expected.message.parts.map((part, index) => ({ ...reply.message.parts[index], ...part }))
  assert.deepEqual(asJson(reply), asJson({ state: expected.state, message: { ...expected.message, parts } }))
  const saved = []
  assert.deepEqual(await chunksOf(await resume(weir, name, { mode: "relay", onEnd: (ended) => saved.push(ended) })), expected.replayed)
  assert.deepEqual(saved, [reply])
}

await describe("replies", () => {
  for (const shared of cases) test(shared.name, () => checkCase(shared, false))
  for (const shared of cases.filter(({ chunks }) => chunks)) test(`instant: ${shared.name}`, () => checkCase(shared, true))

  test("an instant reply reaches its page while Weir is silent, and finishes only when it is stored", async () => {
    const thawed = withResolvers()
    let isFrozen = false
    const client = faulty((url, init) => (isFrozen ? thawed.promise.then(() => weir.fetch(url, init)) : undefined))
    function generate() {
      isFrozen = true
      return ReadableStream.from([...BEGUN, { type: "finish" }])
    }
    const options = relayed({ instant: true, generate })
    let received = ""
    const { body } = await respond(client, options)
    const read = body.pipeTo(new WritableStream({ write: (bytes) => void (received += new TextDecoder().decode(bytes)) }))
    await until(() => received.includes("one "))
    assert.deepEqual([(await stored(options.name)).length, received.includes("finish")], [1, false])
    thawed.resolve()
    await read
    assert.ok(received.includes("finish"))
  })

  test("a shutdown ends an instant reply for its page, and saves it", async () => {
    const [client, saved] = [new Weir({ nodes, token }), []]
    const page = application({ mode: "relay", instant: true, client, generate: script(...BEGUN).open, onEnd: (reply) => saved.push(reply) }).open()
    const sent = page.sendMessage(question)
    await until(() => page.reply)
    await drainUnhurried(client)
    assert.deepEqual(saved.map(({ message, state }) => [textOf(message), state]), [["one ", "interrupted"]])
    await sent
    assert.equal(page.error.message, INTERRUPTED)
  })

  test("a relay has the SDK's headers, and ends after onEnd", async () => {
    let isSaved = false
    const onEnd = () => weir.create(newName()).then(() => (isSaved = true))
    const response = await respond(weir, relayed({ onEnd }))
    const headers = ["content-type", "cache-control", "x-vercel-ai-ui-message-stream"].map((name) => response.headers.get(name))
    assert.deepEqual(headers, ["text/event-stream", "no-cache, no-transform", "v1"])
    await chunksOf(response)
    assert.ok(isSaved)
  })

  test("an unknown mode is refused", async () => {
    await assert.rejects(respond(weir, relayed({ mode: "proxy" })), /mode must be/)
    await assert.rejects(resume(weir, null, { mode: "proxy" }), /mode must be/)
    await assert.rejects(respond(weir, relayed({ mode: "direct", instant: true })), /instant needs/)
  })

  for (const isBack of [true, false]) {
    test(`a relay rides out a lost node, but not for ever (Weir is back: ${isBack})`, async () => {
      const node = new AbortController()
      function intercept(url) {
        if (!isLive(url)) return undefined
        if (!node.signal.aborted) return weir.fetch(url, { signal: node.signal })
        return isBack ? undefined : refuse()
      }
      const model = script(...BEGUN)
      const errors = []
      const client = faulty(intercept, { retryForMs: isBack ? 60_000 : 0 })
      const page = application({ mode: "relay", client, generate: model.open, onError: ({ type }) => errors.push(type) }).open()
      const sent = page.sendMessage(question)
      await until(() => page.reply || page.error)
      node.abort()
      model.end(MORE)
      await sent
      if (isBack) assert.deepEqual([page.reply, page.status, errors], ["one two", "ready", []])
      else assert.deepEqual([page.error.message, errors], ["The reply cannot be reached.", ["unavailable"]])
    })
  }

  for (const mode of ["relay", "direct"]) {
    test(`${mode}: resume reports the end of a reply that its page has left`, async () => {
      const name = newName()
      const ended = withResolvers()
      await weir.create(name, { messages: BEGUN })
      const response = await resume(weir, name, { mode, onEnd: ended.resolve, onError: ended.reject })
      await response.body.cancel()
      await weir.append(name, [MORE], { close: true })
      const { message, state } = await ended.promise
      assert.deepEqual([textOf(message), state], ["one two", "stopped"])
    })

    for (const state of ["complete", "stopped"]) {
      test(`${mode}: a reply without Weir is ${state}`, async () => {
        const model = script(...BEGUN)
        const ended = withResolvers()
        const errors = []
        const onUnstored = ({ type }) => errors.push(type)
        const page = application({ mode, client: faulty(hang), generate: model.open, onEnd: ended.resolve, onUnstored }).open()
        const sent = page.sendMessage(question)
        await until(() => page.reply)
        if (state === "stopped") page.stopReply()
        else model.end(MORE)
        const [reply] = await Promise.all([ended.promise, sent])
        const text = state === "stopped" ? "one " : "one two"
        assert.deepEqual([reply.state, textOf(reply.message), page.reply, page.status, errors], [state, text, text, "ready", ["unavailable"]])
      })
    }
  }

  for (const mode of ["relay", "direct"]) {
    test(`${mode}: a stop that overtakes the create frees the page, and starts no model`, async () => {
      const [name, ended] = [newName(), withResolvers()]
      const client = faulty((url, init) => (init.method === "PUT" ? stop(weir, name).then(() => weir.fetch(url, init)) : undefined))
      const earlier = { id: "m", role: "assistant", parts: [{ type: "text", text: "zero" }] }
      const page = application({ mode, client, name, generate: () => assert.fail("started"), onEnd: ended.resolve }).open([earlier])
      await page.sendMessage()
      assert.deepEqual([page.status, page.reply], ["ready", "zero"])
      assert.deepEqual(asJson(await ended.promise), { message: earlier, state: "stopped" })
    })

    test(`${mode}: a resume rebuilds the continued message, and runs no call that is denied or not yet approved`, async () => {
      const denial = (id) => ({ approval: { id, approved: false, reason: "no" } })
      const calls = [
        { state: "output-available", output: null, preliminary: true },
        { state: "output-error", errorText: "no money" },
        { state: "approval-requested", approval: { id: "a" } },
        { state: "output-denied", ...denial("b") },
        { state: "approval-responded", ...denial("c") },
        { state: "input-available" },
      ]
      const parts = calls.map((call, index) => ({ type: "tool-pay", toolCallId: `${index}`, input: { sum: null }, ...call }))
      const app = application({ mode, generate: () => ReadableStream.from([]) })
      await app.open([{ id: "m", role: "assistant", parts }]).sendMessage()
      const called = []
      const page = app.open([], { onToolCall: ({ toolCall }) => void called.push(toolCall.toolCallId) })
      await page.resumeStream()
      assert.deepEqual(called, ["5"])
      const rawInput = JSON.stringify(parts[2].input)
      parts[2].rawInput = rawInput
      for (const part of isVersion6 ? parts.slice(3, 5) : []) {
        Object.assign(part, { state: "output-denied", approval: { id: part.approval.id }, rawInput })
      }
      const normalized = (parts) => asJson(parts).map((part) => ({ providerExecuted: false, ...part }))
      assert.deepEqual(normalized(page.lastMessage.parts), normalized(parts))
    })
  }

  test("a reply expires only if its caller has chosen a TTL", async () => {
    for (const ttlSeconds of [undefined, 900]) {
      const options = relayed({ ttlSeconds })
      await chunksOf(await respond(weir, options))
      assert.equal((await weir.head(options.name)).ttlSeconds, ttlSeconds)
    }
  })

  test("a stop mark expires, and is no reply", async () => {
    const name = newName()
    await stop(weir, name)
    await stop(weir, name)
    const saved = []
    const { status } = await resume(weir, name, { onEnd: (reply) => saved.push(reply) })
    assert.deepEqual([status, saved, await readReply(weir, name), (await weir.head(name)).ttlSeconds], [204, [], undefined, 360])
  })

  test("a stop repeats each request, and closes a stream that overtakes its mark", async () => {
    const name = newName()
    const lost = new Set()
    function intercept(_, { method }) {
      if (lost.has(method)) return undefined
      lost.add(method)
      return method === "PUT" ? weir.create(name, { messages: BEGUN }).then(refuse) : refuse()
    }
    await stop(faulty(intercept), name)
    assert.deepEqual([[...lost], (await readReply(weir, name)).state], [["HEAD", "PUT", "POST"], "stopped"])
  })

  test("a stop fails if the storage is too full for its mark", async () => {
    const full = () => Response.json({ type: "urn:weir:problem:storage-full" }, { status: 507 })
    const client = faulty((_, { method }) => (method === "PUT" ? full() : undefined), { retryForMs: 0 })
    await assert.rejects(stop(client, newName()), { type: "storage-full" })
  })

  test("a stop needs no right to create", async () => {
    const client = (grant) => new Weir({ nodes, token: jwt(600, `read+${grant}:tests`) })
    assert.equal((await stop(client("append"), newName())).status, 204)
    const name = newName()
    await weir.create(name, { messages: BEGUN })
    await assert.rejects(stop(client("append"), name), { type: "forbidden" })
    await stop(client("append+delete"), name)
    assert.equal((await readReply(weir, name)).state, "stopped")
  })

  test("a reply that was stopped before its claim can be read, but replaces no saved message", async () => {
    const [name, saved] = [newName(), []]
    await weir.create(name)
    await stop(weir, name)
    const { status } = await resume(weir, name, { onEnd: (reply) => saved.push(reply) })
    assert.deepEqual([status, saved, (await readReply(weir, name)).state], [200, [], "stopped"])
  })

  test("a model that ignores a stop runs no further step", async () => {
    const [name, ended] = [newName(), withResolvers()]
    async function* model(signal) {
      let hasGoneOn = false
      try {
        await stop(weir, name)
        await until(() => signal.aborted)
        // The client notes the abort with a timer of this length. After a stall, only equal timers keep their order.
        await sleep(0)
        yield { type: "finish-step" }
        hasGoneOn = true
      } finally {
        ended.resolve(hasGoneOn)
      }
    }
    await chunksOf(await respond(weir, relayed({ name, generate: (signal) => ReadableStream.from(model(signal)) })))
    assert.equal(await ended.promise, false)
  })

  test("onEnd gets a reply that fills a quota", async () => {
    const [name, events] = [newName(), []]
    const problem = { type: "urn:weir:problem:quota-exceeded" }
    const overQuota = async () => Response.json(problem, { status: 413, headers: { "content-type": "application/problem+json" } })
    let isFull = false
    const client = faulty((_, { method }) => (isFull && method === "POST" ? overQuota() : undefined))
    function generate() {
      isFull = true
      return ReadableStream.from(BEGUN)
    }
    function onError({ type }) {
      events.push(type)
      // This stands for the writer timeout.
      return weir.close(name)
    }
    await chunksOf(await respond(client, relayed({ name, generate, onError, onEnd: ({ state }) => events.push(state) })))
    assert.deepEqual(events, ["quota-exceeded", "stopped"])
  })

  test("an onError that fails changes no reply", async () => {
    const failing = () => new ReadableStream({ pull: refuse })
    for (const onError of [() => assert.fail("this is expected"), refuse]) {
      for (const [options, last] of [[{ generate: failing }, "error"], [{ generate: () => ReadableStream.from([]), onEnd: refuse }, "finish"]]) {
        assert.equal((await chunksOf(await respond(weir, relayed({ onError, ...options })))).at(-1).type, last)
      }
    }
  })

  test("onEnd gets no later reply under the same name", async () => {
    const [name, saved] = [newName(), []]
    await weir.create(name, { messages: BEGUN, closed: true })
    const replace = () => weir.delete(name).then(() => weir.create(name, { messages: BEGUN }))
    const client = faulty((url, init) => (init.method === "GET" ? replace().then(() => weir.fetch(url, init)) : undefined))
    await resume(client, name, { onEnd: (reply) => saved.push(reply) })
    assert.deepEqual([saved, (await readReply(weir, name)).state], [[], "streaming"])
  })

  test("resumes share their wait for the end", async () => {
    const name = newName()
    await weir.create(name, { messages: BEGUN })
    let reads = 0
    const client = sharing(faulty((url) => (isLive(url) ? (reads++, hang()) : undefined)))
    for (let count = 0; count < 3; count++) await resume(client, name, { onEnd() {} })
    assert.equal(await until(() => reads), 1)
  })

  // Only timers decide these two, and a stall does not change their order.
  test("a reply waits for a Weir that serves other requests, but not for ever", async () => {
    const client = faulty((_, { method }) => (method === "HEAD" ? Promise.resolve(new Response(null, { status: 204 })) : hang()))
    const others = setInterval(() => client.fetch("/", { method: "HEAD" }), 100)
    const events = []
    setTimeout(() => events.push("two seconds"), 2000)
    await respond(client, relayed({ onUnstored: () => events.push("unstored") }))
    clearInterval(others)
    assert.deepEqual(events, ["two seconds", "unstored"])
  })

  test("a burst repeats only a few creates", async () => {
    let creates = 0
    const client = faulty(() => (creates++, hang()))
    const unstored = withResolvers()
    await Promise.all(range(30).map(() => respond(client, relayed({ onUnstored: () => unstored.resolve(creates) }))))
    assert.ok((await unstored.promise) < 60)
  })

  test("a page that leaves before its response stops only an unstored reply", async () => {
    const [requestSignal, ended] = [AbortSignal.abort(), withResolvers()]
    const generate = () => assert.fail("started")
    await respond(faulty(refuse, { retryForMs: 0 }), relayed({ requestSignal, generate, onUnstored() {}, onEnd: ended.resolve }))
    assert.equal((await ended.promise).state, "stopped")
    const chunks = await chunksOf(await respond(weir, relayed({ requestSignal })))
    assert.ok(chunks.some(({ type }) => type === "finish"))
  })

  test("a stream that is claimed too late is deleted", async () => {
    const [unstored, deleted] = [withResolvers(), withResolvers()]
    function intercept(url, init) {
      if (init.method === "POST") return unstored.promise.then(() => weir.fetch(url, init))
      if (init.method === "DELETE") deleted.resolve(url)
    }
    const options = relayed({ onUnstored: unstored.resolve })
    await chunksOf(await respond(faulty(intercept), options))
    assert.ok((await deleted.promise).endsWith(options.name))
  })

  // A slow machine can miss the second that `onUnstored` allows, so these two try again.
  test("a frozen node does not cost a reply its storage", async () => {
    const frozen = `${nodes[0]}/frozen`
    const name = await until(async () => {
      let isStored = true
      const options = relayed({ onUnstored: () => (isStored = false) })
      const client = faulty((url) => (url.startsWith(frozen) ? hang() : undefined), { nodes: [frozen, ...nodes] })
      await chunksOf(await respond(client, options))
      return isStored && options.name
    })
    assert.equal(textOf((await readReply(weir, name)).message), "one ")
  })

  test("a refusal is no reason to go on without Weir", async () => {
    const client = new Weir({ nodes, token: jwt(600) })
    const error = await until(() => respond(client, relayed({ onUnstored() {} })).then(() => undefined, (error) => error))
    assert.equal(error.type, "forbidden")
  })

  test("a signal ends the wait for Weir", async () => {
    for (const handler of [resume, stop, readReply]) {
      await assert.rejects(handler(faulty(hang), newName(), { signal: AbortSignal.timeout(1) }), { name: "TimeoutError" })
    }
  })

  test("a page that gets nothing from Weir reports a disconnect", async () => {
    const empty = async () => new Response(":\n\n", { headers: { "content-type": "text/event-stream", "weir-content-type": "application/json" } })
    for (const fault of [refuse, empty]) {
      let finish
      const app = application({ mode: "direct", pageClient: faulty(fault, { retryForMs: 100 }), generate: () => ReadableStream.from(BEGUN) })
      const page = app.open([], { onFinish: (event) => (finish = event) })
      await page.sendMessage(question)
      assert.deepEqual([page.error.cause.type, finish.isDisconnect], ["unavailable", true])
    }
  })

  for (const [method, fault] of [["DELETE", refuse], ["DELETE", hang], ["POST", hang], ["nothing else", hang]]) {
    test(`a stop frees a page that cannot reach Weir (${method}: ${fault.name})`, async () => {
      const waiting = withResolvers()
      const noted = (fault) => (waiting.resolve(), fault())
      const intercept = (init) => (init.method === method ? noted(fault) : undefined)
      const page = application({ mode: "direct", pageClient: faulty(() => noted(hang)), generate: script().open, intercept }).open()
      const sent = page.sendMessage(question)
      await waiting.promise
      page.stopReply().catch(() => {})
      await sent
      assert.equal(page.status, "ready")
    })
  }

  test("a page learns that its backend's token signs no links", async () => {
    const client = new Weir({ nodes, token: jwt(600, "all:tests") })
    const page = application({ mode: "direct", client, generate: () => ReadableStream.from(BEGUN) }).open()
    await page.sendMessage(question)
    assert.match(page.error.message, /weir token create/)
  })

  test("a server can construct a page's client, but not use it", async () => {
    const client = new Weir({ nodes: "/weir/" })
    assert.equal(client.url("a"), "/weir/v1/stream/a")
    await assert.rejects(client.head("a"), /only a path/)
  })

  test("each node has a link", async () => {
    const name = newName()
    await weir.create(name, { messages: [1] })
    const links = await weir.links(name, 600)
    assert.deepEqual(links.map((link) => new URL(link).origin), nodes)
    for (const link of links) assert.deepEqual(await (await new Weir({ nodes }).fetch(link)).json(), [1])
  })
})
