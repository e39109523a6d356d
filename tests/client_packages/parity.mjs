// Runs each scenario with the SDK alone, in relay mode and in direct mode, and compares what the application sees.
import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { createUIMessageStream, jsonSchema, lastAssistantMessageIsCompleteWithToolCalls, streamText } from "ai"
import { until } from "../kit/node/waiting.mjs"
import { application, asJson, script, textOf } from "./chat.mjs"
import { describe, test, withResolvers } from "./support.mjs"

const { version } = JSON.parse(readFileSync("node_modules/ai/package.json"))
const isOldest = version.endsWith(".0.0")
const warnings = []
console.warn = (warning) => warnings.push(warning)
globalThis.AI_SDK_LOG_WARNINGS = false
// All scenarios run in hidden tabs, which make no difference to the SDK.
globalThis.document = Object.assign(new EventTarget(), { hidden: true })

const FINISH = { type: "finish", finishReason: { unified: "stop" }, usage: { inputTokens: {}, outputTokens: {} } }
const BEGUN = [{ type: "text-start", id: "t" }, { type: "text-delta", id: "t", delta: "one " }]
const REST = [{ type: "text-delta", id: "t", delta: "two" }, { type: "text-end", id: "t" }, FINISH]
const CALL = [{ type: "tool-call", toolCallId: "call", toolName: "pay", input: "{}" }, FINISH]
const inputSchema = jsonSchema({ type: "object" })
const question = { text: "Count" }

/** `parts` are the model's, as an array or a script. */
function ask(parts, options) {
  const doStream = async ({ abortSignal }) => ({ stream: parts.open?.(abortSignal) ?? ReadableStream.from(parts) })
  const model = { specificationVersion: "v3", provider: "test", modelId: "test", supportedUrls: {}, doStream }
  return streamText({ model, prompt: "Count", onError() {}, ...options })
}

/** A `generate` that gives one of the answers for each request. */
function answering(answers, { onFinish, ...options } = {}) {
  let count = 0
  return (abortSignal, originalMessages) =>
    ask(answers[count++], { abortSignal, ...options }).toUIMessageStream({
      originalMessages,
      generateMessageId: () => `reply-${count}`,
      messageMetadata: ({ part }) => (part.type === "finish" ? { count } : undefined),
      onError: (error) => error.message,
      onFinish,
    })
}

/** A `generate` that writes a data part, and merges the model's stream after `search`. */
function searching(search, onFinish) {
  async function execute({ writer }) {
    writer.write({ type: "data-status", data: "searching" })
    await search
    writer.merge(ask([...BEGUN, ...REST]).toUIMessageStream())
  }
  return () => createUIMessageStream({ execute, generateId: () => "own", onFinish })
}

/** Opens a page that records its callbacks. */
function open(app, messages, options) {
  const calls = []
  const page = app.open(messages, {
    onData: ({ data }) => calls.push({ data }),
    onError: ({ message }) => calls.push({ error: message }),
    onFinish: ({ isAbort, isError, isDisconnect, finishReason }) => calls.push({ isAbort, isError, isDisconnect, finishReason }),
    ...options,
  })
  return Object.assign(page, { calls })
}

const replies = (page) => page.messages.filter(({ role }) => role === "assistant")
const whole = (page) => ({ status: page.status, calls: page.calls, replies: replies(page) })
/** The SDK leaves the parts of a reply that ends early `streaming`, whereas Weir ends them. */
const outline = (page) => ({ ...whole(page), replies: replies(page).map((message) => [message.id, textOf(message)]) })

function scenario(name, run) {
  test(name, async () => {
    const [sdk, relay, direct] = asJson(await Promise.all(["sdk", "relay", "direct"].map((mode) => run(mode))))
    assert.deepEqual({ relay, direct }, { relay: sdk, direct: sdk })
  })
}

await describe(`ai ${version}`, () => {
  test("a reload does not continue a reply that was stopped after a tool", async () => {
    const result = [{ type: "tool-input-available", toolCallId: "1", toolName: "pay", input: {} }, { type: "tool-output-available", toolCallId: "1", output: 1 }]
    let calls = 0
    const app = application({ mode: "relay", resumeOptions: { replayEnded: true }, generate: (signal) => (calls++ === 0 ? script(...result).open(signal) : ReadableStream.from([])) })
    const options = { sendAutomaticallyWhen: (chat) => calls === 1 && lastAssistantMessageIsCompleteWithToolCalls(chat) }
    const first = app.open()
    const sent = first.sendMessage(question)
    await until(() => first.lastMessage?.parts[0]?.output)
    await Promise.all([first.stopReply(), sent])
    const reloaded = app.open([], options)
    await reloaded.resumeStream()
    assert.deepEqual([calls, reloaded.status, reloaded.lastMessage.parts[0].output], [1, "ready", 1])
  })

  scenario("questions and a regeneration", async (mode) => {
    const saved = []
    const generate = answering(Array(3).fill([...BEGUN, ...REST]), { onFinish: ({ responseMessage }) => saved.push(responseMessage) })
    const page = open(application({ mode, generate }))
    await page.sendMessage(question)
    await page.sendMessage(question)
    await page.regenerate()
    assert.deepEqual(outline(page).replies, [["reply-1", "one two"], ["reply-3", "one two"]])
    return [whole(page), saved]
  })

  scenario("a reload during the reply, and one after it", async (mode) => {
    const model = script(...BEGUN)
    const app = application({ mode, generate: answering([model]) })
    const first = open(app)
    const sent = first.sendMessage(question)
    await until(() => first.reply)
    await Promise.all([first.stop(), sent])
    const second = open(app, first.messages.slice(0, 1))
    const resumed = second.resumeStream()
    await until(() => second.reply)
    model.end(...REST)
    await resumed
    const third = open(app, second.messages)
    await third.resumeStream()
    assert.equal(third.reply, "one two")
    return [whole(first), whole(second), replies(third), third.status]
  })

  for (const isSlow of [false, true]) {
    scenario(`data before the model keeps the application's id (slow: ${isSlow})`, async (mode) => {
      const search = withResolvers()
      let saved
      const app = application({ mode, generate: searching(isSlow && search.promise, ({ responseMessage }) => (saved = responseMessage)) })
      const page = open(app, [], { onData: search.resolve })
      await page.sendMessage(question)
      const reloaded = open(app, [page.messages[0], saved])
      await reloaded.resumeStream()
      assert.deepEqual(outline(reloaded).replies, [["own", "one two"]])
      return [page.lastMessage, page.calls, replies(reloaded)]
    })
  }

  scenario("a stop, with a login in each request", async (mode) => {
    const headers = { authorization: "login" }
    const backend = {}
    const generate = answering([script(...BEGUN)], {
      onAbort: () => (backend.hasAborted = true),
      onError: () => (backend.hasFailed = true),
      onFinish: ({ isAborted, responseMessage }) => Object.assign(backend, { isAborted, text: textOf(responseMessage) }),
    })
    const intercept = (init) => assert.equal(new Headers(init.headers).get("authorization"), "login")
    const page = open(application({ mode, generate, intercept }))
    const sent = page.sendMessage(question, { headers })
    await until(() => page.reply)
    await Promise.all([page.stopReply(headers), sent])
    await until(() => backend.text)
    assert.deepEqual(backend, { hasAborted: true, isAborted: true, text: "one " })
    return outline(page)
  })

  scenario("an error of the model, and the next question", async (mode) => {
    const failing = [...BEGUN, { type: "error", error: new Error("Too long.") }, FINISH]
    const page = open(application({ mode, generate: answering([failing, [...BEGUN, ...REST]]) }))
    await page.sendMessage(question)
    assert.equal(page.error.message, "Too long.")
    await page.sendMessage(question)
    return outline(page)
  })

  scenario("a backend that refuses, or cannot be reached", async (mode) => {
    const responses = [() => new Response("Log in.", { status: 401 }), () => Promise.reject(new TypeError("fetch failed"))]
    const page = open(application({ mode, intercept: () => responses.shift()() }))
    await page.sendMessage(question)
    await page.sendMessage(question)
    assert.ok(page.calls.at(-1).isDisconnect)
    return whole(page)
  })

  scenario("a tool in the page continues the message", async (mode) => {
    const page = open(application({ mode, generate: answering([CALL, [...BEGUN, ...REST]], { tools: { pay: { inputSchema } } }) }), [], {
      onToolCall: ({ toolCall }) => page.calls.push(toolCall),
      sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithToolCalls,
    })
    await page.sendMessage(question)
    await page.addToolOutput({ tool: "pay", toolCallId: "call", output: "paid" })
    await until(() => page.reply === "one two" && page.calls.length === 3)
    return whole(page)
  })

  for (const mode of ["relay", "direct"]) {
    test(`${mode}: a reload after an approval has each part once`, async () => {
      const tool = { type: "tool-pay", toolCallId: "call", state: "approval-responded", input: {}, approval: { id: "a", approved: true } }
      const earlier = [{ id: "m", role: "assistant", parts: [{ type: "text", text: "zero ", state: "done" }, tool] }]
      const model = script({ type: "tool-output-available", toolCallId: "call", output: "paid" }, ...BEGUN)
      const app = application({ mode, generate: model.open })
      const [first, second] = [open(app, earlier), open(app, earlier)]
      const sent = first.sendMessage()
      await until(() => first.reply.includes("one"))
      const resumed = second.resumeStream()
      await until(() => second.error ?? second.reply.includes("one"))
      model.end()
      await Promise.all([sent, resumed])
      assert.ifError(second.error)
      assert.deepEqual(second.messages.flatMap(({ parts }) => parts.map((part) => part.text ?? part.output)), ["zero ", "paid", "one "])
      assert.equal(warnings.filter((warning) => warning.includes("6.0.304")).length, isOldest ? 1 : 0)
    })

    test(`${mode}: a reply that has ended is replayed on request, and by default if the SDK can`, async () => {
      const resumeOptions = {}
      const app = application({ mode, generate: answering([[...BEGUN, ...REST]]), resumeOptions })
      await open(app).sendMessage(question)
      for (const [replayEnded, isReplayed] of [[true, true], [false, false], [undefined, !isOldest]]) {
        resumeOptions.replayEnded = replayEnded
        const page = open(app)
        await page.resumeStream()
        assert.equal(page.reply, isReplayed ? "one two" : "")
      }
    })

    test(`${mode}: after a late id, the page has the one message that onEnd gets`, async () => {
      const [search, ended] = [withResolvers(), withResolvers()]
      const page = open(application({ mode, generate: searching(search.promise), onEnd: ended.resolve }), [], { onData: search.resolve })
      await page.sendMessage(question)
      assert.deepEqual(asJson(replies(page)), asJson([(await ended.promise).message]))
      assert.equal(warnings.filter((warning) => warning.includes("its id")).length, 1)
    })
  }
})
