// The adapter with the SDK's own chat, in whichever version of `ai` is installed.
import assert from "node:assert/strict"
import { once } from "node:events"
import { setTimeout as sleep } from "node:timers/promises"
import { streamText, validateUIMessages } from "ai"
import { MockLanguageModelV3 } from "ai/test"
import { Weir } from "weir-client"
import { INTERRUPTED, readReply, respond, resume, stop, WeirChatTransport } from "weir-client/ai"
import { until } from "../kit/node/waiting.mjs"
import { Page, textOf } from "./chat.mjs"
import { describe, newName, nodes, range, sharing, test, token, weir, withResolvers } from "./support.mjs"

const counted = (count) => range(count).map((n) => `${n} `).join("")

/** A backend with one reply, whose model counts until `finish` or `fail` is set. */
function backend(options, client = weir) {
  const app = { name: newName(), count: 0, calls: 0, errors: [] }
  const model = new MockLanguageModelV3({
    async doStream({ abortSignal }) {
      app.calls++
      app.signal = abortSignal
      const usage = { inputTokens: {}, outputTokens: {} }
      async function* parts() {
        yield { type: "text-start", id: "1" }
        for (; !app.finish && !abortSignal.aborted; await sleep(20)) {
          if (app.fail) throw new Error("a secret")
          if (!app.pause) yield { type: "text-delta", id: "1", delta: `${app.count++} ` }
        }
        yield { type: "text-end", id: "1" }
        yield { type: "finish", finishReason: { unified: "stop" }, usage }
      }
      return { stream: ReadableStream.from(parts()) }
    },
  })
  app.fetch = async (_, { method, body }) => {
    if (method === "GET") return resume(weir, app.name)
    if (method === "DELETE") return stop(weir, app.name)
    return respond(client, {
      name: app.name,
      messages: JSON.parse(body).messages,
      generate: (abortSignal) => streamText({ model, prompt: "Count", abortSignal, onError() {} }).toUIMessageStream(),
      onEnd: (reply) => (app.ended = reply),
      onError: (error) => app.errors.push(error),
      ...options,
    })
  }
  return app
}

class Tab extends Page {
  constructor({ fetch }, messages = [], options = {}) {
    // Without a token, it reads by links.
    const transport = new WeirChatTransport({ weir: new Weir({ nodes }), fetch })
    super(transport, messages, options)
    this.stopReply = () => transport.stop(this.id)
  }
}

async function begin(app) {
  const tab = new Tab(app)
  const done = tab.sendMessage({ text: "Count" })
  await until(() => tab.reply.length > 5)
  return { tab, done }
}

const toolCall = { type: "tool-input-available", toolCallId: "1", toolName: "pay", input: {} }

await describe("the adapter", () => {
  test("a reply arrives once in tabs that send, resume, and resume again", async () => {
    const app = backend()
    assert.equal((await app.fetch("", { method: "GET" })).status, 204)
    const { tab, done } = await begin(app)
    const question = tab.messages.slice(0, 1)
    const second = new Tab(app, question)
    const others = [second.resumeStream()]
    const repeating = new Tab(app, question)
    const isRefused = () => repeating.regenerate().then(() => assert.equal(repeating.error.type, "stream-exists"))
    await isRefused()
    await tab.stop()
    await done
    others.push(tab.resumeStream())
    await until(() => second.reply && tab.status === "streaming")
    app.finish = true
    await Promise.all(others)
    await tab.resumeStream()
    await isRefused()
    const { message, state } = await until(() => app.ended)
    assert.deepEqual([textOf(message), state, app.calls], [counted(app.count), "complete", 1])
    for (const { messages, status } of [tab, second]) {
      assert.deepEqual([messages.length, messages[1].id, textOf(messages[1]), status], [2, message.id, textOf(message), "ready"])
    }
  })

  test("a stop from another tab aborts a model that is silent", async () => {
    const app = backend()
    const { tab, done } = await begin(app)
    app.pause = true
    await new Tab(app).stopReply()
    await done
    const { message, state } = await until(() => app.ended)
    assert.deepEqual([state, textOf(message), tab.status, app.errors], ["stopped", tab.reply, "ready", []])
    assert.ok(app.signal.aborted)
    assert.equal(tab.lastMessage.parts.at(-1).state, "done")
  })

  test("a stop right after sending finds the reply", async () => {
    const app = backend()
    const tab = new Tab(app)
    const done = tab.sendMessage({ text: "Count" })
    while (tab.status === "ready") await Promise.resolve()
    await tab.stopReply()
    await done
    assert.equal((await until(() => app.ended)).state, "stopped")
  })

  test("a stop aborts the work before the model, and is no error", async () => {
    let isPreparing = false
    const app = backend({ generate: (signal) => ((isPreparing = true), sleep(600_000, null, { signal })) })
    const tab = new Tab(app)
    const done = tab.sendMessage({ text: "Count" })
    await until(() => isPreparing)
    await tab.stopReply()
    await done
    assert.deepEqual([(await until(() => app.ended)).state, tab.status], ["stopped", "ready"])
  })

  test("a stopped reply is not continued automatically", async () => {
    const app = backend()
    const messages = [{ type: "start", messageId: "m" }, { type: "text-start", id: "1" }, { type: "text-delta", id: "1", delta: "half" }]
    await weir.create(app.name, { messages, closed: true })
    let asked = 0
    const tab = new Tab(app, [], { sendAutomaticallyWhen: () => asked++ < 0 })
    await tab.resumeStream()
    assert.deepEqual([tab.status, tab.reply, asked], ["ready", "half", 0])
  })

  test("a stop finds the reply of a request that useChat has aborted", async () => {
    const app = backend()
    const arrival = withResolvers()
    let posted
    const fetch = async (url, init) => {
      if (init.method !== "POST") return app.fetch(url, init).finally(arrival.resolve)
      posted = arrival.promise.then(() => app.fetch(url, init))
      if (!init.signal) return posted
      return Promise.race([posted, once(init.signal, "abort").then(() => init.signal.throwIfAborted())])
    }
    const tab = new Tab({ fetch })
    const done = tab.sendMessage({ text: "Count" })
    await until(() => posted !== undefined)
    await Promise.all([tab.stop(), done])
    await tab.stopReply()
    app.finish = true
    assert.equal((await until(() => app.ended)).state, "stopped")
  })

  test("a stop takes any success for its confirmation, except a login page", async () => {
    const stopWith = (response) => new Tab({ fetch: async () => response }).stopReply()
    await stopWith(Response.json({ ok: true }))
    await assert.rejects(stopWith(new Response("<!doctype html>", { headers: { "content-type": "text/html" } })), /web page/)
    await assert.rejects(stopWith(new Response("Log in.", { status: 401 })), /Log in/)
  })

  test("a stop that the backend does not answer neither blocks nor ends the next reply", async () => {
    const app = backend()
    const hung = withResolvers()
    let posts = 0
    function fetch(url, init) {
      if (init.method !== "POST") return app.fetch(url, init)
      app.name = newName()
      return posts++ === 0 ? hung.promise : app.fetch(url, init)
    }
    const tab = new Tab({ fetch })
    const first = tab.sendMessage({ text: "Count" })
    await until(() => posts === 1)
    const stopped = tab.stopReply()
    await Promise.all([tab.stop(), first])
    const second = tab.sendMessage({ text: "Again" })
    await until(() => tab.status === "streaming")
    hung.reject(new Error("timed out"))
    await assert.rejects(stopped, /may still be running/)
    app.finish = true
    await second
    assert.equal((await until(() => app.ended)).state, "complete")
  })

  test("a stopped reply has ended in its tab, and continues on request after a finished tool", async () => {
    const chunks = [toolCall, { type: "tool-output-available", toolCallId: "1", output: "paid" }]
    const endless = new ReadableStream({ start: (output) => chunks.forEach((chunk) => output.enqueue(chunk)) })
    const app = backend({ generate: () => (app.calls++ === 0 ? endless : ReadableStream.from([])) })
    const tab = new Tab(app)
    const done = tab.sendMessage({ text: "Pay" })
    await until(() => tab.lastMessage?.parts[0]?.output === "paid")
    const overdue = AbortSignal.timeout(1000)
    await tab.stopReply()
    assert.ok(tab.status === "ready" || overdue.aborted)
    await done
    app.name = newName()
    await tab.sendMessage()
    assert.deepEqual([app.calls, tab.status], [2, "ready"])
  })

  test("after a stop, an approval continues the reply, but no tool of an earlier request does", async () => {
    const asks = [toolCall, { type: "tool-approval-request", toolCallId: "1", approvalId: "a" }]
    const running = { type: "tool-pay", toolCallId: "0", state: "input-available", input: {} }
    for (const [parts, calls] of [[[], 2], [[running], 1]]) {
      const app = backend({ generate: () => ReadableStream.from(app.calls++ === 0 ? asks : []) })
      const tab = new Tab(app, [{ id: "m", role: "assistant", parts }])
      await tab.sendMessage()
      await tab.stopReply()
      app.name = newName()
      await tab.addToolApprovalResponse({ id: "a", approved: true })
      await tab.sendMessage()
      assert.equal(app.calls, calls)
    }
  })

  for (const isAwaited of [true, false]) {
    test(`a page's tool does not continue a stopped reply (awaited: ${isAwaited})`, async () => {
      const app = backend({ generate: () => ReadableStream.from(app.calls++ === 0 ? [toolCall] : []) })
      const result = withResolvers()
      let running
      const tab = new Tab(app, [], {
        sendAutomaticallyWhen: () => app.calls === 1 && tab.lastMessage.parts[0].output === "paid",
        onToolCall() {
          running = result.promise.then(() => void tab.addToolOutput({ toolCallId: "1", output: "paid" }))
          return isAwaited ? running : undefined
        },
      })
      const done = tab.sendMessage({ text: "Pay" })
      await until(() => running && app.ended)
      await tab.stopReply()
      app.name = newName()
      result.resolve()
      await done
      await sleep(0)
      await until(() => tab.status === "ready")
      assert.deepEqual([app.calls, tab.lastMessage.parts[0].output], [1, "paid"])
      await tab.sendMessage({ text: "Again" })
      assert.deepEqual([app.calls, tab.status], [2, "ready"])
    })
  }

  test("data before the model's start stays in one message", async () => {
    for (const transient of [false, true]) {
      const chunks = [{ type: "data-note", data: 1, transient }, { type: "start", messageId: "own" }, toolCall]
      const app = backend({ generate: () => ReadableStream.from(chunks) })
      const tab = new Tab(app)
      await tab.sendMessage({ text: "Pay" })
      await tab.resumeStream()
      const { message } = await until(() => app.ended)
      assert.deepEqual(tab.messages.slice(1), [message])
      assert.deepEqual([message.parts.length, message.id], [transient ? 1 : 2, "own"])
    }
  })

  test("a tab that resumes repeats no tool and no approval that was answered", async () => {
    const call = { type: "tool-pay", input: { sum: [1, "€"] } }
    const parts = [
      { ...call, toolCallId: "1", state: "output-available", output: "paid" },
      { ...call, toolCallId: "2", state: "output-error", errorText: "no money" },
      { ...call, toolCallId: "3", state: "approval-responded", approval: { id: "a", approved: true } },
    ]
    const app = backend({ generate: () => ReadableStream.from([]) })
    await new Tab(app, [{ id: "m", role: "assistant", parts }]).sendMessage()
    const tab = new Tab(app, [], { onToolCall: () => assert.fail("called again") })
    await tab.resumeStream()
    assert.ifError(tab.error)
    const [paid, failed, approved] = tab.lastMessage.parts
    for (const [part, expected] of [[paid, parts[0]], [failed, parts[1]], [approved, call]]) assert.deepEqual(part, { ...part, ...expected })
    assert.notEqual(approved.state, "approval-requested")
    await validateUIMessages({ messages: [{ ...tab.lastMessage, parts: [paid, failed] }] })
  })

  test("a chunk that the SDK refuses fails the reply", async () => {
    const app = backend({ generate: () => ReadableStream.from([{ type: "tool-output-available", toolCallId: "unknown", output: 1 }]) })
    await new Tab(app).sendMessage({ text: "Pay" })
    assert.equal((await until(() => app.ended)).state, "failed")
  })

  test("a chunk that is too large fails the reply", async () => {
    const large = { type: "tool-output-available", toolCallId: "1", output: "x".repeat(17e6) }
    const app = backend({ generate: () => ReadableStream.from([toolCall, large]) })
    const tab = new Tab(app)
    await tab.sendMessage({ text: "Pay" })
    assert.equal(tab.error.message, "An error occurred.")
    assert.deepEqual([(await until(() => app.ended)).state, app.errors.map(({ type }) => type)], ["failed", ["body-too-large"]])
  })

  test("a trimmed reply is an error", async () => {
    const app = backend()
    const { offset } = await weir.create(app.name, { messages: [{ type: "start" }] })
    await weir.append(app.name, [{ type: "finish" }], { close: true })
    await weir.trim(app.name, offset)
    await assert.rejects(readReply(weir, app.name), { reason: "trimmed" })
    const tab = new Tab(app)
    await tab.resumeStream()
    assert.equal(tab.error.reason, "trimmed")
  })

  test("the stored input of each tool call is one delta", async () => {
    const app = backend()
    const ids = ["a", "b"]
    const deltas = [...`{"n":123}`].flatMap((inputTextDelta) => ids.map((toolCallId) => ({ type: "tool-input-delta", toolCallId, inputTextDelta })))
    const starts = ids.map((toolCallId) => ({ type: "tool-input-start", toolCallId, toolName: "pay" }))
    await weir.create(app.name, { messages: [...starts, ...deltas, { type: "finish" }], closed: true })
    const chunks = []
    for await (const chunk of await new WeirChatTransport({ weir, fetch: app.fetch }).reconnectToStream({ chatId: "1" })) chunks.push(chunk)
    assert.deepEqual(chunks.flatMap((chunk) => chunk.inputTextDelta ?? []), [`{"n":123}`, `{"n":123}`])
  })

  test("a model's failure ends the reply, and tells no secret", async () => {
    const app = backend()
    const { tab, done } = await begin(app)
    app.fail = true
    await done
    assert.deepEqual([tab.error.message, tab.reply], ["An error occurred.", counted(app.count)])
    assert.equal((await until(() => app.ended)).state, "failed")
  })

  test("a reply that cannot begin can be asked for again", async () => {
    const app = backend({ generate: () => assert.fail("no model") })
    await assert.rejects(app.fetch("", { method: "POST", body: `{"messages":[]}` }), /no model/)
    assert.equal(await readReply(weir, app.name), undefined)
  })

  test("a backend that was cut off for its writer timeout reports that", async () => {
    async function cutOffOnceGenerating() {
      async function cutOff(url, init) {
        if (app.calls > 0) await until(async () => (await weir.head(app.name)).closed)
        return fetch(url, init)
      }
      const app = backend({ writerTimeoutSeconds: 8 }, sharing(new Weir({ nodes, token, fetch: cutOff })))
      await new Tab(app).sendMessage({ text: "Count" })
      return app.calls > 0 && app
    }
    // On a slow machine, the timeout may run out before the model has begun.
    const app = await until(cutOffOnceGenerating)
    assert.equal((await until(() => app.ended)).state, "interrupted")
    assert.deepEqual(app.errors.map(({ type, abandoned }) => [type, abandoned]), [["stream-closed", true]])
  })

  test("a model is read no faster than its reply is stored", async () => {
    let made = 0
    let madeAtFirstBatch
    function* chunks() {
      for (; made < 20; made++) yield { type: "data-note", data: "x".repeat(200_000), transient: true }
    }
    async function counting(url, init) {
      const response = await fetch(url, init)
      if (init.body?.length > 200_000) madeAtFirstBatch ??= made
      return response
    }
    const app = backend({ generate: () => ReadableStream.from(chunks()) }, sharing(new Weir({ nodes, token, fetch: counting })))
    await app.fetch("", { method: "POST", body: `{"messages":[]}` })
    assert.equal((await until(() => app.ended)).state, "complete")
    assert.ok(madeAtFirstBatch < 10)
  })

  test("a reply whose backend is gone is interrupted", async () => {
    const app = backend()
    const messages = [{ type: "start", messageId: "m" }, { type: "text-start", id: "1" }, { type: "text-delta", id: "1", delta: "half" }]
    await weir.create(app.name, { writerTimeoutSeconds: 1, messages })
    const tab = new Tab(app)
    await tab.resumeStream()
    assert.deepEqual([tab.status, tab.error.message, tab.reply], ["error", INTERRUPTED, "half"])
    const { message, state } = await readReply(weir, app.name)
    assert.deepEqual([textOf(message), state], ["half", "interrupted"])
  })

  test("a reply continues the assistant's message, also for tabs that resume", async () => {
    const tool = { type: "tool-pay", toolCallId: "1", state: "approval-responded", input: {}, approval: { id: "a", approved: true } }
    const earlier = { id: "m", role: "assistant", parts: [{ type: "step-start" }, { type: "text", text: "before " }, tool] }
    const chunks = [
      { type: "tool-output-available", toolCallId: "1", output: "paid" },
      { type: "text-start", id: "1" },
      { type: "text-delta", id: "1", delta: "after" },
      { type: "text-end", id: "1" },
    ]
    const app = backend({ generate: () => ReadableStream.from(chunks) })
    const tabs = [[earlier], [earlier], []].map((messages) => new Tab(app, structuredClone(messages)))
    await tabs[0].sendMessage()
    await Promise.all(tabs.slice(1).map((tab) => tab.resumeStream()))
    const { message } = await until(() => app.ended)
    for (const messages of [[message], ...tabs.map((tab) => tab.messages)]) {
      const [{ id, parts }] = messages
      assert.deepEqual([messages.length, id, textOf(messages[0])], [1, "m", "before after"])
      assert.deepEqual([parts.length, parts[2].state, parts[2].output, parts[2].approval.id], [4, "output-available", "paid", "a"])
    }
  })
})
