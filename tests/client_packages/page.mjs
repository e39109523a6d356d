// The page's client and `sendResponse`, with a backend whose responses each test may replace.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { createServer } from "node:http"
import { json } from "node:stream/consumers"
import { gzipSync } from "node:zlib"
import { sendResponse, Weir } from "weir-client"
import { ask, follow } from "weir-client/page"
import { listen } from "../kit/node/ports.mjs"
import { until } from "../kit/node/waiting.mjs"
import { describe, newName, nodes, test, weir, withResolvers } from "./support.mjs"

const EVENT_STREAM = { "content-type": "text/event-stream" }
const hang = () => new Promise(() => {})

/** Serves one reply. `backend.intercept` may handle a request instead, and `backend.say` makes the model yield an event, or return. */
async function startBackend(client = weir, options = {}) {
  const name = newName()
  const steps = []
  const backend = { name, requests: [], open: new Set(), intercept: () => false, say: (...events) => steps.push(...events) }
  async function* generate() {
    for (let step; (step = await until(() => steps.shift())) !== "end"; ) yield step
  }
  const server = createServer(async (request, response) => {
    const { method, headers } = request
    backend.requests.push({ method, headers, body: method === "POST" ? await json(request) : undefined })
    backend.open.add(response)
    if (backend.intercept(request, response)) return
    if (method === "DELETE") return client.replies.stop(name).then(() => response.writeHead(204).end())
    const lastEventId = headers["last-event-id"]
    const reply = method === "POST" ? client.replies.begin(name, generate, { writerTimeoutSeconds: 600, ...options }) : client.replies.resume(name, { lastEventId })
    await sendResponse(reply, response)
  })
  backend.url = `http://127.0.0.1:${await listen(server)}/reply`
  backend.cut = () => backend.open.forEach((response) => response.socket?.destroy())
  backend.methods = () => backend.requests.map(({ method }) => method)
  return backend
}

/** Opens a reply, and records what its callbacks get. */
function show(open, { url }, options) {
  const page = { events: [], states: [] }
  page.reply = open(url, { body: { question: "why" }, onEvent: (event) => page.events.push(event), onState: (state) => page.states.push(state), ...options })
  page.has = (count) => until(() => page.events.length >= count)
  return page
}

const respond = (status, headers, body) => (_, response) => response.writeHead(status, headers).end(body)

await describe("page", () => {
  test("it is small, and imports nothing", () => {
    const script = readFileSync("node_modules/weir-client/dist/weir-page.js", "utf8")
    assert.ok(gzipSync(script).length < 5000)
    assert.doesNotMatch(script, /\b(import|require)\b/)
    assert.equal(typeof new Function(`${script}; return WeirPage`)().ask, "function")
  })

  test("it asks once, and resumes through a lost connection and a proxy's errors, with new headers", async () => {
    const backend = await startBackend()
    let logins = 0
    const page = show(ask, backend, { headers: async () => ({ authorization: `login ${++logins}` }) })
    backend.say(1, 2)
    await page.has(2)
    const statuses = [502, 503, 429]
    backend.intercept = (_, response) => statuses.length > 0 && response.writeHead(statuses.shift()).end()
    backend.cut()
    backend.say(3)
    await page.has(3)
    backend.say("end")
    assert.deepEqual([await page.reply.ended, page.reply.state, page.events], ["complete", "complete", [1, 2, 3]])
    assert.deepEqual(page.states, ["waiting", "streaming", "reconnecting", "streaming", "complete"])
    assert.deepEqual(backend.methods(), ["POST", "GET", "GET", "GET", "GET"])
    const [first, last] = [backend.requests[0], backend.requests.at(-1)]
    assert.deepEqual([first.body, last.headers.authorization, last.headers["last-event-id"].endsWith(":2")], [{ question: "why" }, "login 5", true])
  })

  test("if a login cannot be renewed, the backend judges the last one, once there is a network", async () => {
    const backend = await startBackend()
    const failures = [new TypeError("offline"), new Error("the backend is restarting"), new Error("log in again")]
    const page = show(ask, backend, { headers: () => (backend.requests.length === 0 ? { authorization: "first" } : Promise.reject(failures.shift())) })
    backend.say(1)
    await page.has(1)
    const statuses = [502, 401]
    backend.intercept = (_, response) => response.writeHead(statuses.shift()).end()
    backend.cut()
    await assert.rejects(page.reply.ended, { name: "ReplyError", status: 401 })
    assert.deepEqual([failures, backend.requests.map(({ headers }) => headers.authorization)], [[], ["first", "first", "first"]])
  })

  test("it leaves a silent connection, but not a silent model", async () => {
    const [dead, idle] = [await startBackend(), await startBackend()]
    const [resumed, patient] = [show(ask, dead), show(ask, idle)]
    for (const backend of [idle, dead]) backend.say(1)
    await Promise.all([resumed.has(1), patient.has(1)])
    for (const response of dead.open) Object.assign(response, { write: () => true, end() {} })
    dead.say(2, "end")
    assert.deepEqual([await resumed.reply.ended, resumed.events, dead.methods()], ["complete", [1, 2], ["POST", "GET"]])
    idle.say("end")
    assert.deepEqual([await patient.reply.ended, idle.methods()], ["complete", ["POST"]])
  })

  test("a route that drops Last-Event-ID doubles no event, and passes off no other reply", async () => {
    const backend = await startBackend()
    const bodies = ["id: a:1\ndata: 1\n\n", "id: a:1\ndata: 1\n\nid: a:2\ndata: 2\n\n", "id: b:3\ndata: 3\n\n"]
    backend.intercept = (_, response) => response.writeHead(200, EVENT_STREAM).end(bodies.shift())
    const page = show(follow, backend)
    assert.deepEqual([await page.reply.ended, page.events], ["interrupted", [1, 2]])
  })

  test("it follows a question that is queued, or whose response a proxy has lost", async () => {
    for (const status of [202, 504]) {
      const backend = await startBackend()
      backend.intercept = ({ method }, response) => method === "POST" && response.writeHead(status).end()
      await weir.replies.reserve(backend.name, { writerTimeoutSeconds: 600 })
      const page = show(ask, backend)
      await weir.replies.write(backend.name, () => [1])
      assert.deepEqual([await page.reply.ended, page.events, backend.methods()], ["complete", [1], ["POST", "GET"]])
    }
  })

  test("a stop ends the reply in all tabs, and one that has left hears nothing more", async () => {
    const backend = await startBackend()
    const asking = show(ask, backend)
    backend.say(1)
    await asking.has(1)
    const [other, left] = [show(follow, backend), show(follow, backend)]
    await Promise.all([other.has(1), left.has(1)])
    left.reply.close()
    await other.reply.stop()
    assert.deepEqual(await Promise.all([asking, other, left].map(({ reply }) => reply.ended)), ["stopped", "stopped", "closed"])
    assert.deepEqual(left.states, ["waiting", "streaming"])
  })

  test("it stops an unstored reply by a request, or else by leaving it", async () => {
    for (const isConfirmed of [true, false]) {
      const client = new Weir({ nodes, retryForMs: 0, fetch: () => Promise.reject(new TypeError("connection refused")) })
      const finished = withResolvers()
      const backend = await startBackend(client, { onUnstored() {}, onFinish: finished.resolve })
      const page = show(ask, backend)
      backend.say(1)
      await page.has(1)
      if (!isConfirmed) backend.intercept = respond(200, { "content-type": "application/json" }, '{"error":"login"}')
      await (isConfirmed ? page.reply.stop() : assert.rejects(page.reply.stop(), { name: "ReplyError", status: 200 }))
      assert.deepEqual([await page.reply.ended, backend.methods()], ["stopped", ["POST", "DELETE"]])
      assert.deepEqual(await finished.promise, { events: [1], state: "stopped", isStored: false })
    }
  })

  test("a refusal, a web page and another kind of events are errors, and are not repeated", async () => {
    const webPage = respond(200, { "content-type": "text/html" }, "<!doctype html>")
    const cases = [
      [ask, respond(409, {}, "Wait."), { name: "ReplyError", status: 409, body: "Wait." }],
      [ask, respond(500), { status: 500 }],
      [ask, webPage, { status: 200 }],
      [follow, respond(401), { status: 401 }],
      [ask, respond(302, { location: "/login" }), /redirected/],
      [follow, respond(302, { location: "/login" }), /redirected/],
      [follow, webPage, { status: 200 }],
      [follow, respond(200, EVENT_STREAM, "data: 1\n\n"), /response of weir.replies/],
      [follow, respond(200, EVENT_STREAM, "id: a:end\ndata: 1\n\n"), /without endEvent/],
    ]
    for (const [open, intercept, expected] of cases) {
      const backend = Object.assign(await startBackend(), { intercept })
      const page = show(open, backend)
      await assert.rejects(page.reply.ended, expected)
      assert.deepEqual([page.states.at(-1), backend.requests.length], ["closed", 1])
    }
  })

  test("a stop that the backend does not confirm fails", async () => {
    for (const intercept of [respond(502), respond(200, { "content-type": "text/html" }, "<!doctype html>")]) {
      const backend = Object.assign(await startBackend(), { intercept })
      const { reply } = show(follow, backend)
      reply.close()
      await assert.rejects(reply.stop(), { name: "ReplyError" })
    }
  })

  test("a stop that is lost on a silent connection is sent again", async () => {
    const backend = await startBackend()
    const page = show(ask, backend)
    backend.say(1)
    await page.has(1)
    let stops = 0
    backend.intercept = ({ method }) => method === "DELETE" && stops++ === 0
    await page.reply.stop()
    assert.equal(await page.reply.ended, "stopped")
  })

  test("sendResponse disconnects a page that does not read, once its reply gives up", async () => {
    let output, onClose
    const body = new ReadableStream({ start: (controller) => (output = controller).enqueue(new Uint8Array(1)) })
    const res = {
      writeHead() {},
      write: () => void output.error(new Error("the page has stopped reading")),
      on: (event, listener) => event === "close" && (onClose = listener),
      destroy() {
        res.destroyed = true
        onClose()
      },
    }
    await sendResponse(new Response(body), res)
    assert.ok(res.destroyed)
  })

  test("no reply is no error, but a callback's is, and so are wrong arguments", async () => {
    const backend = Object.assign(await startBackend(), { intercept: respond(204) })
    assert.equal(await show(follow, backend).reply.ended, "closed")
    backend.intercept = respond(200, EVENT_STREAM, "id: a:1\ndata: 1\n\n")
    await assert.rejects(show(follow, backend, { onEvent: () => assert.fail("its own") }).reply.ended, /its own/)
    assert.throws(() => follow(backend.url, () => {}), TypeError)
    assert.throws(() => ask({ url: backend.url, onEvent: hang }), TypeError)
  })
})
