// Replies of any events: the cases that both packages share, and the way of an event from memory to its page.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { createServer } from "node:http"
import { Weir } from "weir-client"
import { listen } from "../kit/node/ports.mjs"
import { until } from "../kit/node/waiting.mjs"
import { describe, drainUnhurried, jwt, newName, nodes, range, sharing, stored, test, token, weir, withResolvers } from "./support.mjs"

const { cases, outages, strangers } = JSON.parse(readFileSync("events.json"))
const OPENING = "retry: 500\n\n"
const PATIENT = { writerTimeoutSeconds: 600 }
const hang = () => new Promise(() => {})
const unexpected = () => assert.fail("started")

/** Yields the steps, but waits for a function's result. */
const model = (...steps) =>
  async function* (signal) {
    for (const step of steps) {
      if (typeof step === "function") await step(signal)
      else yield step
    }
  }

function eventsIn(text) {
  const blocks = text.split(/(?<=\n\n)/).filter((block) => block !== ":\n\n")
  assert.equal(blocks.shift() || OPENING, OPENING)
  return blocks
}

const idOf = (event) => /^id: (.*)/.exec(event)[1]
const dataOf = (event) => JSON.parse(/^data: (.*)/m.exec(event)[1])
const sentBy = async (response) => eventsIn(await (await response).text())
const dataSentBy = async (response) => (await sentBy(response)).map(dataOf)

async function write(name, generate, options = PATIENT, client = weir) {
  await weir.replies.reserve(name, options)
  return client.replies.write(name, generate)
}

/** Reads a response in the background. */
function open(response) {
  const page = { text: "", data: () => eventsIn(page.text).map(dataOf) }
  page.done = response.body.pipeTo(new WritableStream({ write: (bytes) => void (page.text += new TextDecoder().decode(bytes)) }))
  return page
}

/** A client whose requests wait between `freeze` and `thaw`. `onBody` sees the body of each. */
function freezable({ onBody, ...options } = {}) {
  let thawed
  async function fetch(url, init) {
    onBody?.(init.body)
    await thawed?.promise
    return weir.fetch(url, init)
  }
  const client = sharing(new Weir({ nodes, token, timeoutMs: 600_000, fetch, ...options }))
  return { client, freeze: () => void (thawed = withResolvers()), thaw: () => thawed.resolve() }
}

/** Each writes a reply, and returns its response and the state that the backend was told. */
const WAYS = {
  async begin(client, name, generate, errors, instant) {
    let ended
    const finished = []
    const callbacks = { onEnd: (reply) => (ended = reply), onFinish: (reply) => finished.push(reply), onError: (error) => errors.push(error) }
    const sent = await sentBy(client.replies.begin(name, generate, { ...PATIENT, instant, ...callbacks }))
    assert.deepEqual(ended, await weir.replies.read(name))
    assert.deepEqual(finished, [{ ...ended, isStored: true }])
    return [sent, ended.state]
  },
  "begin, not instant": (...parameters) => WAYS.begin(...parameters, false),
  async write(client, name, generate, errors) {
    await weir.replies.reserve(name, PATIENT)
    const sent = sentBy(await weir.replies.resume(name))
    const finished = []
    const state = await client.replies.write(name, generate, { onFinish: (reply) => finished.push(reply) }).catch((error) => (errors.push(error), "failed"))
    assert.deepEqual(finished, [{ ...(await weir.replies.read(name)), isStored: true }])
    return [await sent, state]
  },
}

async function checkWay(way, shared) {
  const [client, name, errors] = [new Weir({ nodes, token }), newName(), []]
  async function end(ending) {
    await until(async () => (await stored(name)).length === shared.events.length + 1)
    void ending()
    await hang()
  }
  const last = {
    return: [],
    throw: [() => Promise.reject(new Error("a secret"))],
    invalid: [undefined, hang],
    stop: [() => end(() => weir.replies.stop(name))],
    drain: [() => end(() => drainUnhurried(client))],
  }[shared.end]
  const [sent, state] = await WAYS[way](client, name, model(...shared.events, ...last), errors)
  assert.deepEqual([state, errors.length], [shared.state, Number(shared.state === "failed")])
  assert.deepEqual(sent, await checkStored(name, shared))
}

/** Returns the events that a page must get. */
async function checkStored(name, { events, state, ...shared }) {
  const { incarnation } = await weir.head(name)
  const sent = shared.sent.map((event) => event.replace("TAG", incarnation))
  const resumed = (lastEventId) => weir.replies.resume(name, { lastEventId })
  assert.deepEqual(await sentBy(resumed(null)), sent)
  for (const [index, event] of sent.slice(0, -1).entries()) assert.deepEqual(await sentBy(resumed(idOf(event))), sent.slice(index + 1))
  assert.equal((await resumed(idOf(sent.at(-1)))).status, 204)
  // This page has seen more than was stored.
  assert.deepEqual(await sentBy(resumed(`${incarnation}:99`)), [sent.at(-1).replace("complete", "interrupted")])
  assert.deepEqual([await stored(name), await weir.replies.read(name)], [shared.stored, { events, state }])
  return sent
}

async function checkAbandoned(shared) {
  const name = newName()
  // A create that is repeated may find its stream abandoned.
  await weir.create(name, { messages: shared.stored, writerTimeoutSeconds: 1 }).catch(({ status }) => assert.equal(status, 409))
  await checkStored(name, shared)
}

/** A client whose requests fail between `cut` and `mend`. */
function breakable(options) {
  let isDown = false
  const fetch = (url, init) => (isDown ? Promise.reject(new TypeError("connection refused")) : weir.fetch(url, init))
  const client = new Weir({ nodes, token, retryForMs: 0, timeoutMs: 600_000, fetch, ...options })
  return { client, cut: () => void (isDown = true), mend: () => void (isDown = false) }
}

async function checkOutage(way, { end, state }) {
  // The outage must outlast the model, unless it is to abort that.
  const { client, cut } = breakable({ retryForMs: { wait: 0, drain: 600_000 }[end] ?? 5000 })
  const [name, finished, yielded] = [newName(), [], withResolvers()]
  const last = { return: [], throw: [() => Promise.reject(new Error("a secret"))] }[end] ?? [hang]
  const generate = model(cut, 1, yielded.resolve, ...last)
  const options = { ...PATIENT, onFinish: (reply) => finished.push(reply), onError() {} }
  if (way === "write") await weir.replies.reserve(name, PATIENT)
  client.replies[way](name, generate, options).catch(() => {})
  await yielded.promise
  await client.replies.drain(end === "drain" ? { timeoutMs: 0 } : {})
  assert.deepEqual(finished, [{ events: [1], state, isStored: false }])
}

async function checkStranger({ status, headers, body }) {
  const server = createServer({ keepAliveTimeout: 0 }, (_, response) => response.writeHead(status, headers).end(body))
  const client = new Weir({ nodes: `http://127.0.0.1:${await listen(server)}`, retryForMs: 0, timeoutMs: 600_000 })
  const calls = [
    () => client.head("a"),
    () => client.delete("a"),
    () => client.delete("a", { incarnation: "1" }),
    () => client.trim("a", "now"),
    () => client.replies.stop("a"),
    () => client.replies.fail("a"),
    () => client.replies.read("a"),
  ]
  for (const call of calls) await assert.rejects(call, { type: "unknown" }, String(call))
}

await describe("events", () => {
  for (const outage of outages) {
    for (const way of ["begin", "write"]) test(`${way}: ${outage.name} is saved`, () => checkOutage(way, outage))
  }
  for (const stranger of strangers) test(`${stranger.name} is no word of Weir's`, () => checkStranger(stranger))

  test("with onUnstored, onEnd gets a reply that an outage has cut off", async () => {
    const [{ client, cut }, saved] = [breakable(), []]
    await client.replies.begin(newName(), model(cut, 1, hang), { ...PATIENT, onUnstored() {}, onError() {}, onEnd: (reply) => saved.push(reply) })
    await client.replies.drain()
    assert.deepEqual(saved.map(({ events }) => events), [[1]])
  })

  test("a resume waits for a reply that begins a moment later", async () => {
    const [name, asked] = [newName(), withResolvers()]
    const client = new Weir({ nodes, token, fetch: (url, init) => weir.fetch(url, init).finally(asked.resolve) })
    const resumed = dataSentBy(client.replies.resume(name))
    await asked.promise
    await weir.replies.begin(name, model(1), PATIENT)
    assert.deepEqual(await resumed, [1, { state: "complete" }])
  })

  test("an outage does not use up a resume's wait for its reply", async () => {
    const [name, client] = [newName(), new Weir({ nodes, token })]
    let looks = 0
    client.head = async () => {
      if (++looks === 1) await new Promise((resolve) => setTimeout(resolve, 10_000))
      else await weir.replies.begin(name, model(1), PATIENT)
      return weir.head(name)
    }
    assert.deepEqual(await dataSentBy(client.replies.resume(name)), [1, { state: "complete" }])
  })

  test("slow requests count against a resume's wait", async () => {
    const client = new Weir({ nodes, token })
    let looks = 0
    client.head = () => new Promise((resolve) => setTimeout(() => resolve(void looks++), 1100))
    assert.deepEqual(await dataSentBy(client.replies.resume(newName())), [{ state: "interrupted" }])
    assert.equal(looks, 7)
  })

  test("write throws the error of its save, and logs that of its model", async () => {
    const [name, logged, { error: log }] = [newName(), [], console]
    const failing = (message) => () => Promise.reject(new Error(message))
    await weir.replies.reserve(name, PATIENT)
    console.error = ({ message }) => logged.push(message)
    const written = weir.replies.write(name, failing("model"), { onFinish: failing("save") })
    await assert.rejects(written.finally(() => (console.error = log)), { message: "save" })
    assert.ok(logged.includes("model"))
  })

  test("a stop reaches an unstored reply in its own process at once, and in another when Weir is back", async () => {
    for (const isOwn of [true, false]) {
      const [{ client, cut, mend }, name] = [breakable(), newName()]
      cut()
      const page = open(await client.replies.begin(name, model(1, hang), { onUnstored() {} }))
      await until(() => page.data().length === 1)
      if (!isOwn) mend()
      await (isOwn ? client : weir).replies.stop(name)
      await page.done
      assert.deepEqual(page.data(), [1, { state: "stopped" }])
    }
  })

  test("a late claim does not undo the stop of its unstored reply", async () => {
    const [name, isBack] = [newName(), withResolvers()]
    const client = new Weir({ nodes, token, fetch: (url, init) => isBack.promise.then(() => weir.fetch(url, init)) })
    const page = open(await client.replies.begin(name, model(1, hang), { ...PATIENT, onUnstored: isBack.resolve }))
    await until(async () => (await weir.head(name)) && (await weir.read(name)).messages.length > 0)
    await weir.replies.stop(name)
    await page.done
    assert.deepEqual(page.data(), [1, { state: "stopped" }])
    await until(async () => !(await weir.head(name)))
  })

  test("a create that comes too late for its claim does not hide the stop of its unstored reply", async () => {
    const [{ client, cut, mend }, name] = [breakable(), newName()]
    cut()
    const page = open(await client.replies.begin(name, model(1, hang), { onUnstored() {} }))
    await weir.create(name, { writerTimeoutSeconds: 1 })
    mend()
    await until(async () => !(await weir.head(name)))
    await weir.replies.stop(name)
    await page.done
    assert.deepEqual(page.data(), [1, { state: "stopped" }])
  })

  test("a stop fails if a proxy responds to the request for its mark", async () => {
    for (const status of [200, 403, 409]) {
      const fetch = async (url, init) => (init.method === "PUT" ? new Response(null, { status }) : weir.fetch(url, init))
      await assert.rejects(new Weir({ nodes, token, fetch }).replies.stop(newName()), { name: "WeirError" })
    }
  })

  for (const events of [[], [1]]) {
    test(`a model of ${events.length} events that has ended before its writer timeout is complete, but not stored`, async () => {
      for (let writerTimeoutSeconds = 2; ; writerTimeoutSeconds *= 2) {
        const [{ client, cut, mend }, name, finished] = [breakable({ retryForMs: 600_000 }), newName(), withResolvers()]
        const begun = client.replies.begin(name, model(cut, ...events), { writerTimeoutSeconds, onFinish: finished.resolve, onError() {} })
        // On a busy machine, the timeout may come before the claim, or before its response.
        if (await begun.then(() => false, (error) => error.cause?.abandoned || Promise.reject(error))) continue
        await until(async () => (await weir.head(name)).closed)
        if ((await stored(name)).length === 0) continue
        mend()
        return assert.deepEqual(await finished.promise, { events, state: "complete", isStored: false })
      }
    })
  }

  test("the error tells an abandoned reply from a name that is taken", async () => {
    const [abandoned, taken] = [newName(), newName()]
    await weir.create(abandoned, { messages: [1], writerTimeoutSeconds: 1 })
    await weir.create(taken, { messages: [1], closed: true })
    await until(async () => (await weir.head(abandoned)).abandoned)
    await assert.rejects(weir.replies.begin(abandoned, unexpected), { type: "stream-exists", message: /was abandoned/ })
    await assert.rejects(weir.replies.begin(taken, unexpected), { type: "stream-exists", message: /is taken/ })
  })

  test("a model in the same process is aborted when the stop returns", async () => {
    const [name, begun] = [newName(), withResolvers()]
    await weir.replies.begin(name, model(begun.resolve, hang), PATIENT)
    const signal = await begun.promise
    await weir.replies.stop(name)
    assert.ok(signal.aborted)
  })

  test("a reserved reply can be failed, unless a worker has begun it", async () => {
    const [waiting, begun, plain] = range(3).map(newName)
    await Promise.all([weir.replies.reserve(waiting), weir.create(plain)])
    const page = dataSentBy(weir.replies.resume(waiting))
    assert.deepEqual([await weir.replies.fail(waiting), await page], [true, [{ state: "failed" }]])
    await assert.rejects(weir.replies.write(waiting, unexpected), { type: "stream-exists" })
    for (const name of [waiting, plain, newName()]) assert.equal(await weir.replies.fail(name), false)
    assert.equal(await write(begun, model(async () => assert.equal(await weir.replies.fail(begun), false))), "complete")
  })

  test("a reserved reply can be failed with a full quota", async () => {
    const problem = { type: "urn:weir:problem:quota-exceeded" }
    const overQuota = async () => Response.json(problem, { status: 413, headers: { "content-type": "application/problem+json" } })
    const client = new Weir({ nodes, token, fetch: (url, init) => (init.method === "POST" ? overQuota() : weir.fetch(url, init)) })
    const [waiting, begun] = [newName(), newName()]
    for (const name of [waiting, begun]) await weir.replies.reserve(name, PATIENT)
    await weir.append(begun, [{ "weir-reply": "begin" }])
    const page = await weir.replies.resume(waiting)
    assert.deepEqual([await client.replies.fail(waiting), await client.replies.fail(begun)], [true, false])
    assert.deepEqual([await dataSentBy(page), (await weir.replies.read(begun)).state], [[{ state: "interrupted" }], "streaming"])
  })

  test("a framework cannot pass Weir's 401 on to a page", async () => {
    const { replies } = new Weir({ nodes, token: "wrong" })
    for (const method of ["begin", "reserve", "resume", "stop", "fail", "read"]) {
      const called = method === "begin" ? replies.begin(newName(), unexpected) : replies[method](newName())
      await assert.rejects(called, (error) => error.status === 500 && error.cause.status === 401)
    }
    const stranger = new Weir({ nodes, fetch: async () => new Response("<html>") })
    await assert.rejects(stranger.replies.begin(newName(), unexpected), { status: 500 })
  })

  test("wrong arguments from plain JavaScript throw", async () => {
    const name = newName()
    const calls = [
      () => weir.replies.drain(500),
      () => weir.replies.resume(name, "1:2"),
      () => weir.replies.resume(name, { lastEventId: 2 }),
      () => weir.replies.stop(7),
      () => weir.replies.stop(name, AbortSignal.abort()),
      () => weir.replies.begin(name, unexpected, () => {}),
      () => weir.replies.begin(name, unexpected, { onFinish: Promise.resolve() }),
      () => weir.create(name, "text/plain"),
      () => weir.read(name, "now"),
      async () => weir.follow(name, "now"),
    ]
    for (const call of calls) await assert.rejects(call, TypeError, String(call))
    assert.equal(await weir.head(name), undefined)
    await assert.rejects(write(name, model({}, { result: hang() })), /has a Promise/)
    assert.deepEqual(await weir.replies.read(name), { events: [{}], state: "failed" })
    assert.equal((await weir.read(name, { offset: -1 })).offset, (await weir.close(name, null)).offset)
  })

  test("an event keeps what JSON would drop", async () => {
    const name = newName()
    await write(name, model({ error: new TypeError("lost"), set: new Set([1]), map: new Map([["a", {}]]) }))
    assert.deepEqual((await weir.replies.read(name)).events, [{ error: { name: "TypeError" }, set: [1], map: { a: {} } }])
  })

  for (const shared of cases) {
    if (shared.end === "abandon") test(shared.name, () => checkAbandoned(shared))
    else for (const way in WAYS) test(`${way}: ${shared.name}`, () => checkWay(way, shared))
  }

  test("an event is encoded once, for Weir and for the page", async () => {
    let encodings = 0
    const response = await weir.replies.begin(newName(), () => [{ toJSON: () => ++encodings }])
    assert.match(await response.text(), /^data: 1$/m)
    assert.equal(encodings, 1)
  })

  test("a page gets each event while Weir is silent, and the end only when all is stored", async () => {
    const [{ client, freeze, thaw }, name] = [freezable(), newName()]
    const response = await client.replies.begin(name, model(freeze, 1, 2), PATIENT)
    assert.deepEqual(["content-type", "cache-control"].map((name) => response.headers.get(name)), ["text/event-stream", "no-cache, no-transform"])
    const page = open(response)
    await until(() => page.data().length >= 2)
    assert.deepEqual([await weir.replies.read(name), page.data()], [{ events: [], state: "streaming" }, [1, 2]])
    // Another backend waits for what this page has seen already.
    const resumed = await weir.replies.resume(name, { lastEventId: idOf(eventsIn(page.text)[0]) })
    thaw()
    await page.done
    assert.deepEqual([page.data(), await dataSentBy(resumed)], [[1, 2, { state: "complete" }], [2, { state: "complete" }]])
  })

  test("without instant, a page gets only what is stored", async () => {
    const [{ client, freeze, thaw }, name] = [freezable(), newName()]
    const yielded = withResolvers()
    const page = open(await client.replies.begin(name, model(freeze, 1, yielded.resolve), { ...PATIENT, instant: false }))
    await yielded.promise
    assert.deepEqual([(await weir.replies.read(name)).events, page.data()], [[], []])
    thaw()
    await page.done
    assert.deepEqual(page.data(), [1, { state: "complete" }])
  })

  test("the interval of instant replies holds up no other writer", async () => {
    const client = new Weir({ nodes, token, storeIntervalMs: 600_000 })
    const [name, other, gate] = [newName(), newName(), withResolvers()]
    // The first batch begins the interval.
    const firstBatch = () => until(async () => (await stored(name)).length === 2)
    const page = open(await client.replies.begin(name, model(1, firstBatch, 2, () => gate.promise), PATIENT))
    await until(() => page.data().length === 2)
    await client.withWriter(other, { create: PATIENT }, async (writer) => {
      for (const count of [1, 2]) {
        writer.append(count)
        await until(async () => (await stored(other)).length === count)
      }
    })
    assert.deepEqual((await weir.replies.read(name)).events, [1])
    gate.resolve()
    await page.done
    assert.deepEqual(await weir.replies.read(name), { events: [1, 2], state: "complete" })
  })

  test("the model waits while a full backlog is not stored", async () => {
    let made = 0
    const isSent = withResolvers()
    const { client, freeze, thaw } = freezable({ onBody: (body) => body?.length > 200_000 && isSent.resolve() })
    function* generate() {
      freeze()
      for (; made < 20; made++) yield "x".repeat(200_000)
    }
    const data = dataSentBy(client.replies.begin(newName(), generate, PATIENT))
    await isSent.promise
    await weir.create(newName())
    assert.ok(made < 10)
    thaw()
    assert.equal((await data).length, 21)
  })

  test("a slow page holds up no model, takes little memory, and gets each event once", async () => {
    const [name, ended] = [newName(), withResolvers()]
    const events = range(20).map((n) => `${n}`.repeat(150_000))
    let liveReads = 0
    const client = new Weir({ nodes, token, fetch: (url, init) => ((liveReads += url.includes("live=sse")), weir.fetch(url, init)) })
    const response = await client.replies.begin(name, () => events, { ...PATIENT, onEnd: ended.resolve })
    assert.equal((await ended.promise).state, "complete")
    assert.equal(liveReads, 0)
    const sent = await sentBy(response)
    assert.deepEqual([sent.map(dataOf), idOf(sent[19]).endsWith(":20"), liveReads > 0], [[...events, { state: "complete" }], true, true])
  })

  test("a page that has seen events beyond a stop is told of the stop, and onEnd gets what is stored", async () => {
    const [{ client, freeze, thaw }, name, saved] = [freezable(), newName(), []]
    const save = (reply) => saved.push(reply)
    const page = open(await client.replies.begin(name, model(freeze, 1), { ...PATIENT, onEnd: save, onFinish: save }))
    await until(() => page.data().length === 1)
    await weir.replies.stop(name)
    thaw()
    await page.done
    assert.deepEqual([page.data(), saved], [[1, { state: "stopped" }], [{ events: [1], state: "stopped", isStored: false }, { events: [], state: "stopped" }]])
  })

  test("an event that Weir refuses fails the reply", async () => {
    const [name, errors] = [newName(), []]
    const data = await dataSentBy(weir.replies.begin(name, model(1, "x".repeat(17e6), hang), { ...PATIENT, onError: ({ type }) => errors.push(type) }))
    assert.deepEqual([data.at(-1), errors, await weir.replies.read(name)], [{ state: "failed" }, ["body-too-large"], { events: [1], state: "failed" }])
  })

  test("a reply that Weir never takes is not reported complete", async () => {
    const { client, cut } = breakable()
    const options = { ...PATIENT, onEnd: unexpected, onError() {} }
    assert.deepEqual(await dataSentBy(client.replies.begin(newName(), model(cut, 1), options)), [1, { state: "interrupted" }])
  })

  test("a reply goes on without its page, and drain waits for it", async () => {
    const [client, name, gate, saved] = [new Weir({ nodes, token }), newName(), withResolvers(), []]
    const response = await client.replies.begin(name, model(1, () => gate.promise, 2), { ...PATIENT, onEnd: (reply) => saved.push(reply) })
    await response.body.cancel()
    const drained = client.replies.drain()
    await weir.head(name)
    gate.resolve()
    await drained
    assert.deepEqual(saved, [{ events: [1, 2], state: "complete" }])
  })

  test("drain gives up on a reply that cannot store its end", async () => {
    const [{ client, freeze }, name] = [freezable(), newName()]
    const page = open(await client.replies.begin(name, model(freeze, 1, hang), PATIENT))
    await until(() => page.data().length === 1)
    await client.replies.drain({ timeoutMs: 0 })
    assert.equal((await weir.replies.read(name)).state, "streaming")
  })

  test("a reply expires only if its caller has chosen a TTL", async () => {
    for (const options of [{}, { onFinish() {} }, { ttlSeconds: 900 }]) {
      const [begun, reserved] = [newName(), newName()]
      await sentBy(weir.replies.begin(begun, model(1), options))
      await weir.replies.reserve(reserved, options)
      for (const name of [begun, reserved]) assert.equal((await weir.head(name)).ttlSeconds, options.ttlSeconds)
    }
  })

  test("a silent reply outlasts a TTL that is shorter than its writer timeout, but not a delete", async () => {
    const [name, keptAlive] = [newName(), withResolvers()]
    const { client } = freezable({ onBody: (body) => String(body).includes("weir-keep-alive") && keptAlive.resolve() })
    const generate = model(() => keptAlive.promise, () => weir.delete(name))
    assert.equal(await write(name, generate, { ttlSeconds: 12, writerTimeoutSeconds: 6000 }, client), "interrupted")
  })

  test("a stop that Weir refuses does not end another user's reply in the same process", async () => {
    const [name, refused] = [newName(), withResolvers()]
    let current = token
    const client = new Weir({ nodes, token: () => current })
    const response = await client.replies.begin(name, model(() => refused.promise, 1), PATIENT)
    current = jwt(600)
    await assert.rejects(client.replies.stop(name), { type: "forbidden" })
    refused.resolve()
    assert.deepEqual(await dataSentBy(response), [1, { state: "complete" }])
  })

  test("a stop aborts the model's signal, and closes its generator", async () => {
    const [name, closed] = [newName(), withResolvers()]
    async function* generate(signal) {
      try {
        await weir.replies.stop(name)
        await until(() => signal.aborted)
        yield "late"
        unexpected()
      } finally {
        closed.resolve(signal.reason.name)
      }
    }
    assert.deepEqual([await write(name, generate), await closed.promise], ["stopped", "AbortError"])
  })

  test("a job may wait for longer than the writer timeout, which then ends the reply of a dead worker", async () => {
    const [name, clock] = [newName(), newName()]
    await weir.replies.reserve(name, { writerTimeoutSeconds: 1 })
    await weir.replies.reserve(name, { writerTimeoutSeconds: 1 })
    const data = dataSentBy(await weir.replies.resume(name))
    await weir.create(clock, { writerTimeoutSeconds: 5 }).catch(({ status }) => assert.equal(status, 409))
    await until(async () => (await weir.head(clock)).closed)
    await weir.append(name, [{ "weir-reply": "begin" }, 1], { expectedOffset: "-1" })
    assert.deepEqual(await data, [1, { state: "interrupted" }])
  })

  test("a job that is stopped or overdue in its queue starts no model", async () => {
    const [stopped, overdue, unknown] = range(3).map(newName)
    await weir.replies.reserve(stopped)
    await weir.replies.reserve(overdue, { writerTimeoutSeconds: 1, startTimeoutSeconds: 2 })
    const pages = [stopped, overdue].map((name) => dataSentBy(weir.replies.resume(name)))
    await Promise.all([weir.replies.stop(stopped), weir.replies.stop(unknown)])
    assert.deepEqual(await Promise.all(pages), [[{ state: "stopped" }], [{ state: "interrupted" }]])
    await weir.replies.reserve(unknown)
    assert.deepEqual(await Promise.all([stopped, overdue, unknown].map((name) => weir.replies.write(name, unexpected))), ["stopped", "interrupted", "stopped"])
    assert.deepEqual(await dataSentBy(weir.replies.begin(unknown, unexpected)), [{ state: "stopped" }])
    assert.deepEqual([await weir.replies.read(unknown), await dataSentBy(weir.replies.resume(unknown))], [undefined, [{ state: "stopped" }]])
  })

  test("a job whose reply is gone starts no model", async () => {
    const name = newName()
    await weir.replies.reserve(name)
    await weir.delete(name)
    await assert.rejects(weir.replies.write(name, unexpected), { type: "stream-not-found", message: /not reserved/ })
    assert.equal(await weir.head(name), undefined)
  })

  test("the fork of a reply ends with it", async () => {
    const [source, fork] = [newName(), newName()]
    await write(source, model(1))
    await weir.create(fork, { fork: { source } })
    assert.deepEqual(await dataSentBy(weir.replies.resume(fork)), [1, { state: "complete" }])
  })

  test("of several attempts, only one starts its model", async () => {
    const [name, gate] = [newName(), withResolvers()]
    await weir.replies.reserve(name, PATIENT)
    let refusals = 0
    function refused({ type }) {
      if (++refusals === 2) gate.resolve()
      return type
    }
    const outcomes = await Promise.all(range(3).map(() => weir.replies.write(name, model(1, () => gate.promise, 2)).catch(refused)))
    assert.deepEqual(outcomes.sort(), ["complete", "stream-exists", "stream-exists"])
    for (const again of [weir.replies.write, weir.replies.begin]) await assert.rejects(again.call(weir.replies, name, unexpected), { type: "stream-exists" })
    await assert.rejects(weir.replies.reserve(name), { type: "stream-exists" })
    assert.deepEqual(await weir.replies.read(name), { events: [1, 2], state: "complete" })
  })

  test("a page never gets the events of another reply in place of its own", async () => {
    const name = newName()
    const [first] = await sentBy(weir.replies.begin(name, model(1)))
    await weir.delete(name)
    const resumed = () => dataSentBy(weir.replies.resume(name, { lastEventId: idOf(first) }))
    for (const data of [resumed(), dataSentBy(weir.replies.resume(name))]) assert.deepEqual(await data, [{ state: "interrupted" }])
    assert.equal((await weir.replies.resume(null)).status, 204)
    await write(name, model("a", "b"))
    assert.deepEqual(await resumed(), [{ state: "interrupted" }])
  })

  test("a reply without Weir goes to its page, if the application allows that", async () => {
    const client = new Weir({ nodes, retryForMs: 0, fetch: () => Promise.reject(new TypeError("connection refused")) })
    await assert.rejects(client.replies.begin(newName(), unexpected), { isOutcomeUnknown: true })
    const saved = []
    const data = await dataSentBy(client.replies.begin(newName(), model(1), { onUnstored() {}, onEnd: (reply) => saved.push(reply) }))
    assert.deepEqual([data, saved], [[1, { state: "complete" }], [{ events: [1], state: "complete" }]])
  })

  test("the application may choose the last event", async () => {
    const [name, errors] = [newName(), []]
    const [, last] = await sentBy(weir.replies.begin(name, model(1), { endEvent: (state) => ({ type: state }) }))
    const id = `id: ${idOf(last)}\n`
    assert.equal(last, `${id}data: {"type":"complete"}\n\n`)
    assert.equal((await sentBy(weir.replies.resume(name, { endEvent() {} })))[1], `${id}\n`)
    // Firefox drops an end without data, and asks again with the id before it.
    const silently = (lastEventId) => weir.replies.resume(name, { lastEventId, endEvent() {} })
    assert.deepEqual([(await silently(idOf(last).replace("end", "1"))).status, (await silently("gone:1")).status], [204, 204])
    const failing = await sentBy(weir.replies.resume(name, { endEvent: unexpected, onError: (error) => errors.push(error) }))
    assert.deepEqual([failing[1], errors.length], [`${id}event: end\ndata: {"state":"complete"}\n\n`, 1])
  })

  test("mistakes are refused", async () => {
    const [name, plain, empty, trimmed] = range(4).map(newName)
    await assert.rejects(weir.replies.begin(name, [1]), /must be a function/)
    assert.equal(await weir.head(name), undefined)
    await assert.rejects(write(name, () => "text"), /not a string/)
    assert.equal((await weir.replies.resume(name, { lastEventId: "7" })).status, 400)
    await assert.rejects(weir.replies.drain({ timeoutMs: -1 }), RangeError)
    const { incarnation } = await weir.create(plain, { messages: [1, 2], closed: true })
    assert.deepEqual(await dataSentBy(weir.replies.resume(plain, { lastEventId: `${incarnation}:0`, onError() {} })), [{ state: "interrupted" }])
    await assert.rejects(weir.replies.read(plain), { type: "invalid-reply" })
    // Nothing would end the reply of a dead worker there.
    await weir.create(empty)
    await assert.rejects(weir.replies.write(empty, unexpected), { type: "stream-exists" })
    await write(trimmed, model(1))
    await weir.trim(trimmed, (await weir.read(trimmed, { maxBytes: 1 })).offset)
    await assert.rejects(weir.replies.read(trimmed), { reason: "trimmed" })
    assert.deepEqual(await dataSentBy(weir.replies.resume(trimmed, { onError() {} })), [{ state: "interrupted" }])
  })
})
