// What depends on the runtime's own timers and connections. Node.js runs this file, whose arguments are the runtime's command.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { readFileSync, writeFileSync } from "node:fs"
import { createServer as createHttpServer, request as forward } from "node:http"
import { createSecureServer } from "node:http2"
import { connect, createServer } from "node:net"
import { describe, test } from "node:test"
import { promisify } from "node:util"
import { gzipSync } from "node:zlib"
import { listen } from "../kit/node/ports.mjs"
import { isBulk } from "./proxy.mjs"
import { jwt, newName, nodes, sharing, stored, weir, withResolvers } from "./support.mjs"

const execute = promisify(execFile)
const [runtime, ...flags] = process.argv.slice(2)
const { CERTIFICATES } = process.env
/** Only Node.js begins its version with "v". */
const nodeVersion = Number(/^v(\d+)/.exec((await execute(runtime, ["--version"])).stdout)?.[1])
const NDJSON = { "content-type": "application/x-ndjson" }
const RESULT = `${JSON.stringify({ item: 0, status: 200, headers: { "stream-next-offset": "1" } })}\n`

/** Replaces the clock and the timers of a program. Returns a function that lets time pass. */
function useVirtualTime() {
  const timers = new Set()
  let now = 0
  function add(callback, ms, repeats) {
    const timer = { callback, ms, repeats, at: now + ms, unref() {} }
    timers.add(timer)
    return timer
  }
  const { setTimeout, setImmediate = setTimeout } = globalThis
  performance.now = () => now
  globalThis.setImmediate = (callback) => queueMicrotask(callback)
  globalThis.setTimeout = (callback, ms) => add(callback, ms, false)
  globalThis.setInterval = (callback, ms) => add(callback, ms, true)
  globalThis.clearTimeout = globalThis.clearInterval = (timer) => timers.delete(timer)
  return async (ms) => {
    for (const end = now + ms; ; ) {
      await new Promise((resolve) => setImmediate(resolve))
      if (now === end) return
      now = Math.min(end, ...[...timers].map(({ at }) => at))
      for (const timer of timers) {
        if (timer.at > now) continue
        if (timer.repeats) timer.at += timer.ms
        else timers.delete(timer)
        timer.callback()
      }
    }
  }
}

/** Runs a function in a process of its own, which must exit by itself. */
async function run(program, values, variables) {
  const file = `${randomUUID()}.mjs`
  const imports = `import assert from "node:assert/strict"; import { Weir } from "weir-client"`
  writeFileSync(file, `${imports}; await (${program})({ Weir, sharing: ${sharing}, useVirtualTime: ${useVirtualTime}, token: process.env.TOKEN, ...${JSON.stringify(values)} })`)
  const authority = `${CERTIFICATES}/ca.crt`
  await execute(runtime, [...flags, file], { timeout: 120_000, env: { ...process.env, NODE_EXTRA_CA_CERTS: authority, DENO_CERT: authority, ...variables } })
}

/** Offers the first node with TLS, over HTTP/2 and HTTP/1.1. */
function startTls() {
  const [cert, key] = ["crt", "key"].map((extension) => readFileSync(`${CERTIFICATES}/localhost.${extension}`))
  const endToEnd = (headers) => Object.fromEntries(Object.entries(headers).filter(([name]) => !/^(:|connection|keep-alive|transfer-)/.test(name)))
  const server = createSecureServer({ cert, key, allowHTTP1: true }, (request, response) => {
    const upstream = forward(nodes[0] + request.url, { method: request.method, headers: endToEnd(request.headers), agent: false })
    upstream.on("response", (answer) => answer.pipe(response.writeHead(answer.statusCode, endToEnd(answer.headers))))
    response.on("close", () => upstream.destroy())
    request.pipe(upstream.on("error", () => response.destroy()))
  })
  return listen(server)
}

/** A TCP balancer. A request to `cutOff` silences the connections so far, while new ones work. */
async function startBalancer(target) {
  const sockets = []
  const balancer = createServer((client) => {
    const upstream = connect(target, "127.0.0.1").on("error", () => client.destroy())
    client.on("error", () => {}).on("close", () => upstream.destroy())
    client.pipe(upstream).pipe(client)
    sockets.push(client, upstream)
  })
  const control = createServer((client) => {
    for (const socket of sockets.splice(0)) socket.unpipe().resume()
    client.on("error", () => {}).once("data", () => client.end("HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n"))
  })
  return { port: await listen(balancer), cutOff: `http://127.0.0.1:${await listen(control)}` }
}

/** Stands in for a node, which accepts whatever `intercept` leaves unanswered. */
async function startStandIn(intercept = () => {}) {
  const headers = { "content-type": "application/json", "stream-next-offset": "1", "stream-incarnation": "1" }
  const requests = []
  const server = createHttpServer((request, response) => {
    requests.push(request.resume())
    if (intercept(request, response)) return
    if (!isBulk(request)) return response.writeHead(201, headers).end()
    response.writeHead(200, NDJSON).end(RESULT)
  })
  return { server, requests, url: `http://127.0.0.1:${await listen(server)}` }
}

describe("the requests", { concurrency: true }, () => {
  async function write({ Weir, url }) {
    const writer = await new Weir({ nodes: url, timeoutMs: 100_000 }).writer("a", { create: {} })
    writer.append(1)
    await writer.close()
  }

  test("writes pass by fetch, unless that is replaced before or after the import", async () => {
    async function program({ Weir, url }) {
      const weir = new Weir({ nodes: `${url}/prefix`, timeoutMs: 100_000 })
      const writer = await weir.writer("a ü", { create: {} })
      const { fetch } = globalThis
      let calls = 0
      const wrapper = Object.assign((...request) => (calls++, fetch(...request)), { toString: () => String(fetch) })
      const proxy = new Proxy(fetch, { apply: (_, __, request) => wrapper(...request) })
      for (const each of [wrapper, fetch, proxy, fetch]) {
        globalThis.fetch = each
        writer.append(1)
        await writer.flush()
      }
      assert.equal(calls, 2)
    }
    const { url, requests } = await startStandIn()
    await run(program, { url })
    // A `fetch` that the writer was not opened with may add credentials.
    const [own, bulk] = ["/prefix/v1/stream/a%20%C3%BC", "/prefix/v1/bulk"]
    assert.deepEqual(requests.map(({ url }) => url), [own, own, bulk, own, bulk])
    if (!nodeVersion) return
    const usedFetch = () => requests.splice(0).map(({ headers }) => "sec-fetch-mode" in headers)
    assert.deepEqual(usedFetch(), [false, true, false, true, false])
    writeFileSync("replace.cjs", "const own = fetch; globalThis.fetch = function fetch(...request) { return own(...request) }")
    await run(program, { url }, { NODE_OPTIONS: "--require ./replace.cjs" })
    assert.deepEqual(usedFetch(), Array(5).fill(true))
  })

  if (nodeVersion) {
    test("single appends keep their connection", async () => {
      async function program({ Weir, url, name, token }) {
        const { subscribe } = await import("node:diagnostics_channel")
        let connections = 0
        subscribe("undici:client:connected", () => connections++)
        const weir = new Weir({ nodes: url, token, timeoutMs: 100_000 })
        await weir.create(name)
        for (let number = 0; number < 20; number++) await weir.append(name, [number])
        assert.ok(connections > 0 && connections < 10, `${connections} connections`)
      }
      await run(program, { url: nodes[0], name: newName() })
    })

    test("writes use the application's dispatcher, and show in its traces", async () => {
      async function program({ Weir, url }) {
        const { subscribe } = await import("node:diagnostics_channel")
        const writer = await new Weir({ nodes: url, timeoutMs: 100_000 }).writer("a", { create: {} })
        subscribe("undici:request:create", ({ request }) => request.addHeader("traceparent", "trace"))
        for (const key of [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`))) {
          const pool = globalThis[key]
          globalThis[key] = { dispatch: (options, handler) => pool.dispatch({ ...options, path: `/own${options.path}` }, handler) }
        }
        await writer.close()
      }
      const { url, requests } = await startStandIn()
      await run(program, { url })
      assert.deepEqual([requests.at(-1).url, requests.at(-1).headers.traceparent], ["/own/v1/bulk", "trace"])
    })
  }

  if (nodeVersion >= 24) {
    test("writes go through the proxy of the environment", async () => {
      const [node, proxy] = await Promise.all([startStandIn(), startStandIn()])
      proxy.server.on("connect", (_, socket) => {
        socket.write("HTTP/1.1 200 OK\r\n\r\n")
        proxy.server.emit("connection", socket)
      })
      await run(write, { url: node.url }, { NODE_USE_ENV_PROXY: "1", http_proxy: proxy.url, no_proxy: "", NO_PROXY: "" })
      assert.deepEqual([node.requests.length, proxy.requests.some(isBulk)], [0, true])
    })
  }

  test("a writer gets past a proxy that compresses or redirects bulk requests", async () => {
    const compress = (response) => response.writeHead(200, { ...NDJSON, "content-encoding": "gzip" }).end(gzipSync(RESULT))
    const redirect = (response) => response.writeHead(302, { location: "/login" }).end()
    for (const respond of [compress, redirect]) {
      const { url, requests } = await startStandIn((request, response) => isBulk(request) && respond(response))
      await run(write, { url })
      assert.ok(requests.every(({ url }) => url !== "/login"))
    }
  })

  test("a write gets past a proxy's 407 or 421, and an error keeps its type if the proxy compresses it", async () => {
    async function program({ Weir, url }) {
      await assert.rejects(new Weir({ nodes: url }).create("a"), { type: "stream-exists" })
    }
    const headers = { "content-type": "application/problem+json", "content-encoding": "gzip" }
    const problem = gzipSync(JSON.stringify({ type: "urn:weir:problem:stream-exists" }))
    for (const statuses of [[], [407], [421]]) {
      const { url } = await startStandIn((_, response) => response.writeHead(statuses.pop() ?? 409, headers).end(problem))
      await run(program, { url })
    }
  })

  test("a follower's bytes are a plain array of their own, with and without the modules of Node.js", async () => {
    async function program({ Weir, url, name, token, isEdge }) {
      if (isEdge) globalThis.EdgeRuntime = "edge"
      const bytes = Uint8Array.from({ length: 256 }, (_, index) => index)
      const weir = new Weir({ nodes: url, token, timeoutMs: 100_000 })
      await weir.create(name, { contentType: "application/octet-stream", messages: [bytes], closed: true })
      const followed = []
      for await (const { messages } of weir.follow(name)) followed.push(...messages)
      assert.deepEqual([followed, followed[0].buffer.byteLength], [[bytes], bytes.length])
    }
    for (const isEdge of [false, true]) await run(program, { url: nodes[0], name: newName(), isEdge })
  })

  test("a header's value is trimmed, and one with a line break is refused before it is sent", async () => {
    async function program({ Weir, url }) {
      const weir = new Weir({ nodes: url })
      await assert.rejects(weir.append("a", [1], { incarnation: "1\r\nother: 2" }), TypeError)
      assert.deepEqual(await weir.append("a", [1], { incarnation: " 1\n" }), { offset: "2", incarnation: "1" })
    }
    const { url } = await startStandIn(({ headers }, response) => {
      return response.writeHead(204, { "stream-next-offset": "3", "weir-end-offset": "2", "stream-incarnation": headers["stream-incarnation"] }).end()
    })
    await run(program, { url })
  })

  test("neither a page nor a read acknowledges a write, but a gateway may add a body", async () => {
    async function program({ Weir, page, node }) {
      for (const weir of [new Weir({ nodes: page }), new Weir({ nodes: node, fetch: (url) => fetch(url) })]) {
        await assert.rejects(weir.trim("a", "now", { incarnation: "1" }), /points to Weir/)
        await assert.rejects(weir.delete("a", { incarnation: "1" }), /points to Weir/)
      }
      assert.equal(await (await new Weir({ nodes: page }).fetch(`${page}/other`, { method: "POST" })).text(), "<html>")
      assert.equal((await new Weir({ nodes: node }).append("a", [1], { incarnation: "1" })).offset, "1")
    }
    const page = await startStandIn((_, response) => response.writeHead(200, { "content-type": "text/html" }).end("<html>"))
    const node = await startStandIn(({ method }, response) => {
      if (method === "GET") response.setHeader("stream-up-to-date", "true")
      return response.writeHead(200, { "stream-next-offset": "1" }).end("OK")
    })
    await run(program, { page: page.url, node: node.url })
  })

  test("a write keeps its conditions if a custom fetch spreads the headers or sets one", async () => {
    async function program({ Weir, url }) {
      const set = (headers) => (headers.set("authorization", "user"), headers)
      for (const add of [set, (headers) => ({ ...headers, Authorization: "user" })]) {
        const asUser = (target, init) => fetch(target, { ...init, headers: add(init.headers) })
        await new Weir({ nodes: url, token: "backend", fetch: asUser }).delete("a", { incarnation: "1" })
      }
    }
    const { url, requests } = await startStandIn()
    await run(program, { url })
    assert.deepEqual(requests.map(({ headers }) => `${headers.authorization} ${headers["stream-incarnation"]}`), ["user 1", "user 1"])
  })

  test("a certificate that is not trusted ends a live reader", async () => {
    async function program({ Weir, url }) {
      const reading = new Weir({ nodes: url, retryForMs: 0 }).follow("a").next()
      await reading.then(() => process.exit(1), ({ type }) => process.exit(Number(type !== "unavailable")))
    }
    await run(program, { url: `https://127.0.0.1:${await startTls()}` }, { NODE_EXTRA_CA_CERTS: undefined, DENO_CERT: undefined })
  })

  test("a network error does not show a signed link", async () => {
    async function program({ Weir, url }) {
      const { inspect } = await import("node:util")
      // Bun quotes the source near an error.
      const link = crypto.randomUUID()
      const error = await new Promise((resolve) => new Weir({ nodes: url, onRetry: ({ error }) => resolve(error) }).follow("a", { link }).next())
      assert.ok(!(globalThis.Bun?.inspect ?? inspect)(error).includes(link))
      process.exit()
    }
    await run(program, { url: (await startStandIn(({ socket }) => socket.destroy())).url })
  })

  test("an aborted write frees its connection, so that the process can exit", async () => {
    async function program({ Weir, url }) {
      const stop = new AbortController()
      const created = new Weir({ nodes: url, timeoutMs: 3_600_000 }).create("a", { signal: stop.signal })
      await (await fetch(url)).text()
      stop.abort(new Error("stopped"))
      await assert.rejects(created, /stopped/)
    }
    const { promise: arrived, resolve } = withResolvers()
    const { url } = await startStandIn(({ method }, response) => (method === "PUT" ? (resolve(), true) : arrived.then(() => response.end())))
    await run(program, { url })
  })
})

describe("credentials for each user", { concurrency: true }, () => {
  /** Both users append in one turn, and only Alice may. */
  async function program({ Weir, nodes, name, tokens, token, way }) {
    const { AsyncLocalStorage } = await import("node:async_hooks")
    const user = new AsyncLocalStorage()
    const { fetch } = globalThis
    const login = () => `Bearer ${user.getStore()}`
    if (way === "fetch") globalThis.fetch = (url, init) => (init.headers.set("authorization", login()), fetch(url, init))
    if (way === "dispatcher") {
      // This creates the pool.
      await fetch("data:,")
      for (const key of [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`))) {
        const pool = globalThis[key]
        globalThis[key] = { dispatch: (options, handler) => pool.dispatch({ ...options, headers: { ...options.headers, authorization: login() } }, handler) }
      }
    }
    const weir = new Weir({ nodes, token: way === "function" ? () => user.getStore() : token, timeoutMs: 100_000 })
    const writers = [await user.run(tokens[0], () => weir.writer(name)), await user.run(tokens[1], () => weir.writer(name))]
    // Neither the order nor the context of a later call matters.
    const results = await user.run(tokens[0], () => Promise.allSettled(writers.map((writer, index) => (writer.append(index), writer.release()))))
    assert.deepEqual(results.map(({ reason }) => reason?.type), [undefined, "producer-forbidden"])
    await assert.rejects(user.run(tokens[1], () => weir.append(name, [2])), { type: "producer-forbidden" })
  }

  const ways = [{ way: "function" }, { way: "fetch" }, { way: "fetch", token: null }, ...(nodeVersion ? [{ way: "dispatcher" }] : [])]
  for (const way of ways) {
    test(`no message is stored under another user's token: ${JSON.stringify(way)}`, async () => {
      const name = newName()
      await weir.create(name)
      await run(program, { nodes, name, tokens: [jwt(600, "all:tests"), jwt(600)], ...way })
      assert.deepEqual(await stored(name), [0])
    })
  }

  test("writers share requests if a replaced fetch adds only a trace, and if a function gives them one token", async () => {
    async function program({ Weir, url, header }) {
      const { fetch } = globalThis
      if (header) globalThis.fetch = (url, init) => (init.headers.set(header, "1"), fetch(url, init))
      const weir = new Weir({ nodes: url, token: () => "same", timeoutMs: 100_000 })
      const writers = await Promise.all(["a", "b"].map((name) => weir.writer(name, { create: {} })))
      await Promise.all(writers.map((writer) => writer.close()))
    }
    const both = RESULT + RESULT.replace('"item":0', '"item":1')
    // Deno does not show what a replaced `fetch` sends.
    for (const [header, shares] of [[undefined, true], ["traceparent", !runtime.endsWith("deno")], ["x-user", false]]) {
      const { url, requests } = await startStandIn((request, response) => isBulk(request) && response.writeHead(200, NDJSON).end(both))
      await run(program, { url, header })
      assert.deepEqual(requests.slice(2).map(isBulk), shares ? [true] : [false, false], header)
    }
  })
})

describe("the runtime", { concurrency: true }, () => {
  for (const scheme of ["http", "https"]) {
    test(`a writer and a follower leave silent connections: ${scheme}`, async () => {
      const { port, cutOff } = await startBalancer(scheme === "https" ? await startTls() : new URL(nodes[0]).port)
      async function program({ Weir, token, url, name, cutOff }) {
        const weir = new Weir({ nodes: url, token, timeoutMs: 1500 })
        const writer = await weir.writer(name, { create: {} })
        const batches = weir.follow(name)
        await batches.next()
        for (const n of [1, 2]) {
          await fetch(cutOff)
          writer.append(n)
          const [{ value }] = await Promise.all([batches.next(), writer.flush()])
          assert.deepEqual(value.messages, [n])
        }
        process.exit()
      }
      await run(program, { url: `${scheme}://127.0.0.1:${port}`, name: newName(), cutOff })
    })
  }

  test("a round leaves when the previous one has ended, or has taken too long", async () => {
    async function program({ Weir, sharing, useVirtualTime, nodes, NDJSON }) {
      const pass = useVirtualTime()
      const headers = { "content-type": "application/json", "stream-next-offset": "1", "stream-incarnation": "1" }
      const rounds = []
      let respond
      let onRound
      async function fetch(_, { method, body }) {
        if (method === "PUT") return new Response(null, { status: 201, headers })
        const items = JSON.parse(body)
        rounds.push(items.map(({ stream }) => stream).join(""))
        await new Promise((resolve) => ((respond = resolve), onRound?.()))
        return new Response(items.map((_, item) => `${JSON.stringify({ item, status: 200, headers })}\n`).join(""), { headers: NDJSON })
      }
      const weir = sharing(new Weir({ nodes, fetch }))
      const [a, b, c, d] = (globalThis.writers = await Promise.all([..."abcd"].map((name) => weir.writer(name, { create: {} }))))
      for (const turn of [[a, b], [c], [d]]) {
        for (const writer of turn) writer.append(1)
        await pass(0)
      }
      c.flush()
      await pass(0)
      assert.deepEqual(rounds, ["ab"])
      await new Promise((resolve) => ((onRound = resolve), respond()))
      a.append(2)
      await pass(20)
      assert.deepEqual(rounds, ["ab", "cd"])
      await pass(5)
      assert.deepEqual(rounds, ["ab", "cd", "a"])
    }
    await run(program, { nodes, NDJSON })
  })

  test("queued messages keep a process running, and idle writers do not", async () => {
    async function program({ Weir, token, nodes, name }) {
      const writer = await new Weir({ nodes, token, sendIntervalMs: 1000 }).writer(name, { create: { writerTimeoutSeconds: 300 } })
      writer.signal.throwIfAborted()
      writer.append(1)
      setTimeout(() => writer.append(2), 50)
    }
    const name = newName()
    await run(program, { nodes, name })
    assert.deepEqual(await stored(name), [1, 2])
  })

  test("a writer that is forgotten leaves no reader waiting", async () => {
    async function program({ Weir, token, nodes, names }) {
      const weir = new Weir({ nodes, token })
      async function forget(name, options) {
        const writer = await weir.writer(name, options)
        writer.append("half")
      }
      await forget(names[0], { create: { writerTimeoutSeconds: 20 } })
      await forget(names[1], { create: {}, errorMessage: "failed" })
      // A writer that has ended is collected even if its signal refers to it.
      async function end(name) {
        const writer = await weir.writer(name, { create: {} })
        writer.signal.addEventListener("abort", () => writer.position)
        await writer.close()
        registry.register(writer)
      }
      let onCollected
      const collected = new Promise((resolve) => (onCollected = resolve))
      const registry = (globalThis.registry = new FinalizationRegistry(onCollected))
      await end(`${names[0]}/ended`)
      const [v8, vm] = globalThis.Bun ? [] : await Promise.all([import("node:v8"), import("node:vm")])
      v8?.setFlagsFromString("--expose-gc")
      // Where the collector cannot be called, garbage brings it about.
      const collect = globalThis.Bun?.gc ?? vm.runInNewContext("globalThis.gc") ?? (() => (globalThis.garbage = new Array(1e7).fill(0)))
      const timer = setInterval(() => collect(true), 500)
      for (const name of names) for await (const batch of weir.follow(name)) void batch
      await collected
      clearInterval(timer)
      assert.ok((await weir.head(names[0])).abandoned)
    }
    const names = [newName(), newName()]
    await run(program, { nodes, names })
    assert.deepEqual(await Promise.all(names.map(stored)), [["half"], ["half", "failed"]])
  })

  test("a page that stops reading is disconnected, and an unstored reply then stops", async () => {
    async function program({ Weir, useVirtualTime, nodes }) {
      const pass = useVirtualTime()
      const weir = new Weir({ nodes, fetch: () => new Promise(() => {}) })
      let made = 0
      let state
      function* generate() {
        for (; ; made++) yield "x".repeat(300_000)
      }
      const begun = weir.replies.begin("reply", generate, { onUnstored() {}, onEnd: (reply) => (state = reply.state) })
      await pass(50_000)
      assert.deepEqual([made, state], [3, undefined])
      await pass(20_000)
      assert.equal(state, "stopped")
      await assert.rejects((await begun).body.getReader().read(), /stopped reading/)
      process.exit()
    }
    await run(program, { nodes })
  })

  test("where requests are isolated, checks keep to the send interval", async () => {
    async function program({ Weir, useVirtualTime, nodes }) {
      const pass = useVirtualTime()
      globalThis.EdgeRuntime = "edge"
      let checks = 0
      async function fetch(_, { method }) {
        checks += method === "HEAD"
        return new Response(null, { status: 201, headers: { "content-type": "application/json", "stream-next-offset": "1" } })
      }
      const writer = await new Weir({ nodes, fetch, sendIntervalMs: 2000 }).writer("idle", { create: {} })
      writer.signal.throwIfAborted()
      await pass(7000)
      assert.equal(checks, 3)
    }
    await run(program, { nodes })
  })

  test("a reply begins within a second without Weir, and has comments while it is silent", async () => {
    async function program({ Weir, useVirtualTime, nodes }) {
      const { respond } = await import("weir-client/ai")
      const pass = useVirtualTime()
      const weir = new Weir({ nodes, fetch: () => new Promise(() => {}) })
      let text = ""
      const page = new WritableStream({ write: (bytes) => void (text += new TextDecoder().decode(bytes)) })
      respond(weir, { name: "reply", messages: [], generate: () => new ReadableStream(), onUnstored() {} }).then(({ body }) => body.pipeTo(page))
      await pass(1000)
      assert.equal(text, ":\n\n")
      // Bun closes a response after 8 s of silence at the earliest.
      for (const count of [2, 3]) {
        await pass(5000)
        assert.equal(text, ":\n\n".repeat(count))
      }
      process.exit()
    }
    await run(program, { nodes })
  })

  test("a page's stop aborts the model with its next token, or within a second if it is silent", async () => {
    async function program({ Weir, sharing, useVirtualTime, nodes, NDJSON }) {
      const { respond, stop, WeirChatTransport } = await import("weir-client/ai")
      const pass = useVirtualTime()
      const closed = new Set()
      function resultOf({ stream, method }, item) {
        const headers = { "content-type": "application/json", "stream-next-offset": "1", "weir-writer-timeout": "20" }
        if (!closed.has(stream)) return { item, status: 200, headers }
        if (method === "HEAD") return { item, status: 200, headers: { ...headers, "stream-closed": "true" } }
        return { item, status: 409, problem: { type: "urn:weir:problem:stream-closed" } }
      }
      async function fetch(url, { method, headers, body }) {
        const stream = url.split("/").pop()
        if (stream === "bulk") {
          const lines = JSON.parse(body).map((item, index) => `${JSON.stringify(resultOf(item, index))}\n`)
          return new Response(lines.join(""), { headers: NDJSON })
        }
        const result = resultOf({ stream, method })
        if (headers.has("stream-closed")) closed.add(stream)
        return new Response(null, { status: method === "PUT" ? 201 : result.status, headers: result.headers })
      }
      const [writing, stopping] = [0, 1].map(() => sharing(new Weir({ nodes, fetch })))
      /** Returns how long a model runs on after a stop that follows this much silence. */
      async function msUntilAbort(name, silenceMs, speaks) {
        let model
        const generate = (signal) => new ReadableStream({ start: (output) => void (model = { signal, output }) })
        await respond(writing, { name, messages: [], generate })
        for (let ms = 0; ms < silenceMs; ms += 10) await pass(10)
        assert.equal(model.signal.aborted, false)
        // The clock stands still, so a stop that waits for a timer never returns.
        await new WeirChatTransport({ weir: stopping, fetch: () => stop(stopping, name) }).stop("chat")
        if (speaks) model.output.enqueue({ type: "text-start", id: "1" })
        let ms = 0
        for (; !model.signal.aborted && ms < 10_000; ms += 10) await pass(10)
        return ms
      }
      // A writer checks its stream only after 200 ms of silence.
      assert.ok((await msUntilAbort("speaking", 0, true)) < 200)
      // Without these checks, it would learn of the stop from a keep-alive, after 5 s.
      for (const silenceMs of [0, 300, 500, 2100]) {
        const ms = await msUntilAbort(`silent-${silenceMs}`, silenceMs, false)
        assert.ok(ms < 1000, `${ms} ms after a silence of ${silenceMs} ms`)
      }
      process.exit()
    }
    await run(program, { nodes, NDJSON })
  })

  test("the checks of idle writers delay neither a message nor a keep-alive", async () => {
    async function program({ Weir, sharing, useVirtualTime, nodes }) {
      const pass = useVirtualTime()
      for (const prepare of [(client) => client, sharing]) {
        const sent = { checks: 0, writes: 0 }
        async function fetch(url, { method }) {
          if (url.endsWith("/bulk")) throw new TypeError("Failed to fetch")
          sent.checks += method === "HEAD"
          sent.writes += method === "POST"
          const timeout = url.endsWith("/kept") ? "3" : "3600"
          const headers = { "content-type": "application/json", "stream-next-offset": "1", "weir-writer-timeout": timeout }
          return new Response(null, { status: 201, headers })
        }
        const weir = prepare(new Weir({ nodes: nodes[0], fetch }))
        const writers = await Promise.all([...Array(400).keys(), "kept"].map((name) => weir.writer(`${name}`, { create: {} })))
        for (const { signal } of writers) signal.throwIfAborted()
        // The checks begin after 400 ms, and the keep-alive is due after 600 ms.
        await pass(600)
        writers[399].append(1)
        await pass(1)
        assert.ok(sent.checks < 300)
        assert.equal(sent.writes, 2)
        await pass(300)
        assert.ok(sent.checks >= 399)
        await Promise.all(writers.map((writer) => writer.release()))
      }
    }
    await run(program, { nodes })
  })

  test("a large message gets past a frozen node, and its writer keeps the stream", async () => {
    async function program({ Weir, useVirtualTime, nodes }) {
      const pass = useVirtualTime()
      const headers = { "content-type": "application/json", "stream-next-offset": "1", "weir-writer-timeout": "20" }
      const renewals = []
      async function fetch(url, { method }) {
        if (method === "POST" && (url.startsWith(nodes[0]) || url.endsWith("/down"))) await new Promise(() => {})
        if (url.endsWith("/reply")) renewals.push(performance.now())
        return new Response(null, { status: 201, headers })
      }
      const weir = new Weir({ nodes, fetch })
      const message = "x".repeat(3_000_000)
      const writer = await weir.writer("reply", { create: {} })
      writer.append(message)
      const append = (name) => weir.append(name, [message], { incarnation: "1", contentType: "application/json" })
      const outcomes = []
      for (const work of [writer.close(), append("other"), append("down")]) {
        work.then(() => outcomes.push("stored"), ({ type }) => outcomes.push(type))
      }
      await pass(300_000)
      assert.deepEqual(outcomes, ["stored", "stored", "outcome-unknown"])
      assert.ok(renewals.slice(1).every((time, index) => time - renewals[index] < 20_000))
      assert.ok(renewals.at(-1) < 70_000, "the keep-alives end with the writer")
    }
    await run(program, { nodes })
  })

  test("a large message leaves a silent node as soon as a small one, but waits for a slow upload", async () => {
    async function program({ Weir, useVirtualTime, nodes }) {
      const pass = useVirtualTime()
      const never = new Promise(() => {})
      const after = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
      /** How long a message of 3 MB takes, if each request waits for `delay`. */
      async function durationWith(delay) {
        async function fetch(url, { method }) {
          await delay(method, url.startsWith(nodes[0]))
          return new Response(null, { headers: { "stream-next-offset": "1" } })
        }
        const began = performance.now()
        const appended = new Weir({ nodes, fetch }).append("large", ["x".repeat(3_000_000)], { incarnation: "1" })
        const [duration] = await Promise.all([appended.then(() => performance.now() - began), pass(300_000)])
        return duration
      }
      assert.equal(await durationWith((_, isFirstNode) => isFirstNode && never), 5000)
      assert.equal(await durationWith((method) => after(method === "POST" ? 50_000 : 3000)), 50_000)
      const freezesAt = performance.now() + 20_000
      assert.equal(await durationWith((method, isFirstNode) => isFirstNode && (method === "POST" || performance.now() > freezesAt) && never), 25_000)
      // The upload fills the link, so that no probe gets through.
      assert.ok((await durationWith((method) => (method === "POST" ? after(50_000) : never))) < 70_000)
    }
    await run(program, { nodes })
  })

  test("a worker's takes grow while its handler is fast, and its program ends with it", async () => {
    async function program({ Weir, nodes }) {
      const sizes = []
      let [left, handled] = [3000, 0]
      // However busy the machine is, the handler takes no time.
      performance.now = () => 0
      async function fetch(url, { body }) {
        const request = JSON.parse(body)
        if (url.endsWith("/bulk")) {
          const lines = request.map((_, item) => `${JSON.stringify({ item, status: 200, json: [1], offsets: ["1"] })}\n`)
          return new Response(lines.join(""), { headers: { "content-type": "application/x-ndjson" } })
        }
        await new Promise((resolve) => setTimeout(resolve))
        const streams = Array.from({ length: Math.min(left, request.max_streams ?? 0) }, () => ({ path: `${left--}`, offset: "0", attempt: 1 }))
        if (streams.length > 0) sizes.push(streams.length)
        return Response.json({ id: "fast", streams, lost: [], idle: left === 0 })
      }
      await new Weir({ nodes, fetch }).work("fast", "*", () => handled++, { untilIdle: true })
      assert.equal(handled, 3000)
      assert.ok(sizes.length < 20 && Math.max(...sizes) === 1000, String(sizes))
    }
    await run(program, { nodes })
  })

  test("a large bulk request of keep-alives leaves a frozen node within the writer timeout", async () => {
    async function program({ Weir, sharing, useVirtualTime, nodes }) {
      const pass = useVirtualTime()
      const headers = { "content-type": "application/json", "stream-next-offset": "1", "weir-writer-timeout": "3" }
      const renewed = new Set()
      async function fetch(url, { method, body }) {
        if (method !== "POST") return new Response(null, { status: 201, headers })
        if (url.startsWith(nodes[0])) await new Promise(() => {})
        const items = JSON.parse(body)
        for (const { stream } of items) renewed.add(stream)
        const lines = items.map((_, item) => `${JSON.stringify({ item, status: 204 })}\n`)
        return new Response(lines.join(""), { headers: { "content-type": "application/x-ndjson" } })
      }
      const weir = sharing(new Weir({ nodes, fetch }))
      // Their keep-alives take over 100 kB, for whose upload another request would get over 2 s.
      const names = Array.from({ length: 400 }, (_, index) => `${index}`.padEnd(200, "x"))
      const writers = await Promise.all(names.map((name) => weir.writer(name, { create: {} })))
      await pass(2999)
      assert.equal(renewed.size, writers.length)
    }
    await run(program, { nodes })
  })

  test("a streamed body is stored where a Request would take its name, as in Firefox", async () => {
    async function program({ Weir, token, nodes, name }) {
      const weir = new Weir({ nodes, token, timeoutMs: 100_000 })
      await weir.create(name, { contentType: "text/plain" })
      globalThis.Request = class extends Request {
        constructor(input, init) {
          super(input, init?.body?.[Symbol.asyncIterator] ? { ...init, body: String(init.body) } : init)
        }
      }
      const post = (body) => weir.fetch(weir.url(name), { method: "POST", headers: { "content-type": "text/plain" }, body })
      async function* pieces(...all) {
        yield* all
      }
      await post(new Blob(["a"]).stream())
      await post(pieces("b", Uint8Array.of(99)))
      await assert.rejects(post(pieces({})), TypeError)
    }
    const name = newName()
    await run(program, { nodes, name })
    assert.deepEqual(await stored(name), ["abc"])
  })

  test("where timers and fetches end with their request, as on Cloudflare, other writers go on", async () => {
    async function program({ Weir, token, nodes, name }) {
      const { AsyncLocalStorage } = await import("node:async_hooks")
      const ended = new AsyncLocalStorage()
      const { fetch, setTimeout } = globalThis
      globalThis.WebSocketPair = class {}
      globalThis.fetch = (...request) => (ended.getStore() ? new Promise(() => {}) : fetch(...request))
      globalThis.setTimeout = (...timer) => (ended.getStore() ? undefined : setTimeout(...timer))
      const weir = new Weir({ nodes, token })
      const [first, second] = await Promise.all([`${name}-first`, name].map((name) => weir.writer(name, { create: {} })))
      ended.run(true, () => first.append(1))
      second.append(2)
      await second.close()
    }
    const name = newName()
    await run(program, { nodes, name })
    assert.deepEqual(await stored(name), [2])
  })
})
