import assert from "node:assert/strict"
import { test } from "node:test"
import type { Format } from "../messages/rows"
import { ANTHROPIC, chunk, CONVERSATIONS, RESPONSES } from "./fixtures"
import { titleOf } from "./join"
import { TextPages } from "./pages"

function partsOf(stored: string, format: Format, field?: string): string[][] {
  const { parts } = new TextPages(format, field).of({ start: 0, bytes: new TextEncoder().encode(stored) })
  return parts.map((part) => [titleOf(part), part.text])
}

const store = (messages: unknown[]): string => messages.map((message) => `${JSON.stringify(message)},`).join("")

const textOf = (messages: unknown[], field?: string): string[][] => partsOf(store(messages), "json", field)

const MARKER = "marker"

/** What the manual says is left out: ids, positions, times, the model, signatures, usage and the request's settings. */
const METADATA =
  /^(id|.*_id|.*Id|.*index|sequence_number|created.*|timestamp|object|model.*|.*[sS]ignature|usage.*|eval_count|temperature)$/

/** Each way to put the marker into a value: in its place, or as one more member, at any depth. */
function* marked(value: unknown): Generator<unknown> {
  yield MARKER
  yield { unheard_of: MARKER }
  yield [{ id: MARKER }]
  if (Array.isArray(value)) {
    for (const added of [MARKER, { type: MARKER }, { type: "image", id: MARKER }]) yield [...value, added]
    for (const [index, item] of value.entries()) for (const changed of marked(item)) yield value.with(index, changed)
  } else if (value && typeof value === "object") {
    for (const key of ["unheard_of", "error", "text", "content", "name", "role", "type", "delta", "reason"]) {
      yield { ...value, [key]: MARKER }
    }
    for (const [key, member] of Object.entries(value)) {
      if (!METADATA.test(key)) for (const changed of marked(member)) yield { ...value, [key]: changed }
    }
  }
}

for (const [format, { messages, parts }] of Object.entries<{ messages: unknown[]; parts: string[][] }>(CONVERSATIONS)) {
  test(`${format}: a conversation is read without a remainder`, () => assert.deepEqual(textOf(messages), parts))

  test(`${format}: no value is dropped, wherever it is put`, () => {
    for (const [index, message] of messages.entries()) {
      for (const changed of marked(message)) {
        const shown = textOf(messages.with(index, changed)).join().toLowerCase()
        assert.ok(shown.includes(MARKER), JSON.stringify(changed))
      }
    }
  })
}

test("other fields follow a reply without splitting it", () => {
  const words = ["a", "b", "c"].map((content) => ({ ...chunk({ content }), provider: "Acme" }))
  assert.deepEqual(
    textOf([...words, chunk({ audio: { id: "x" } }), { role: "user", content: "d", provider: "Acme" }]),
    [
      ["Assistant", "abc"],
      ["Other fields", '{"provider":"Acme"} × 3'],
      ["Other fields", '{"choices":[{"delta":{"audio":{"id":"x"}}}]}'],
      ["User", "d"],
      ["Other fields", '{"provider":"Acme"}'],
    ],
  )
  assert.deepEqual(partsOf('{"text":"a","text":"b","n":9007199254740993},', "json"), [
    ["Assistant", "b"],
    ["Other fields", '{"text":"a","n":9007199254740993}'],
  ])
})

test("unknown messages are shown as written", () => {
  assert.deepEqual(textOf([{ type: "data-x", id: 1 }, { type: "data-x", id: 2 }, {}, null, 7, { choices: "x" }]), [
    ["Not interpreted: data-x", '{"type":"data-x","id":1}\n{"type":"data-x","id":2}'],
    ["Not interpreted", "{}\nnull\n7"],
    ["Other fields", '{"choices":"x"}'],
  ])
  assert.deepEqual(textOf([{ a: { b: "x", c: 1 } }, { d: 2 }], "a.b"), [
    ["Assistant", "x"],
    ["Other fields", '{"a":{"c":1}}'],
    ["Not interpreted", '{"d":2}'],
  ])
})

test("lines without valid JSON are shown, and the framing of known events is not", () => {
  const events = ANTHROPIC.map((event) => `event: ${event.type}\r\ndata: ${JSON.stringify(event)}\r\n\r\n`).join("")
  assert.deepEqual(partsOf(`${events}data: [DONE]\n`, "lines"), CONVERSATIONS.anthropic.parts)
  assert.deepEqual(partsOf('event: error\ndata: Bad gateway\n{"text":"a","id":1 "b"}\n{"cut', "lines"), [
    ["Other fields", "event: error"],
    ["Not interpreted", 'data: Bad gateway\n{"text":"a","id":1 "b"}\n{"cut'],
  ])
})

test("errors are shown in any format", () => {
  const error = { message: "overloaded", code: 502 }
  for (const message of [
    { error },
    { ...chunk({ content: "" }), error },
    { choices: [{ error }] },
    { type: "error", error },
    { type: "error", ...error },
    { type: "RUN_ERROR", ...error },
    { type: "response.failed", response: { status: "failed", error } },
  ]) {
    assert.deepEqual(textOf([message]), [["Error: 502", "overloaded"]])
  }
  assert.deepEqual(textOf([{ error: "no model" }]), [["Error", "no model"]])
  assert.deepEqual(textOf([{ type: "error" }]), [["Error", "error"]])
})

test("a reply that is not complete says why it stopped", () => {
  for (const [message, reason] of [
    [{ type: "abort" }, "abort"],
    [{ type: "finish", finishReason: "content-filter" }, "content-filter"],
    [chunk({}, "length"), "length"],
    [{ type: "message_delta", delta: { stop_reason: "max_tokens" } }, "max_tokens"],
    [{ candidates: [{ finishReason: "SAFETY" }] }, "SAFETY"],
    [{ response: "", done: true, done_reason: "length" }, "length"],
    [{ type: "response.incomplete", response: { incomplete_details: { reason: "content_filter" } } }, "content_filter"],
    [{ type: "response.failed" }, "response.failed"],
  ]) {
    assert.deepEqual(textOf([message]), [[`Stopped: ${reason}`, ""]])
  }
})

test("repeated text is left out only if it was shown", () => {
  assert.deepEqual(textOf(RESPONSES.slice(-1)), CONVERSATIONS["openai responses"].parts)
  const delta = { type: "tool-input-delta", toolCallId: "t", inputTextDelta: '{"a": "b c"}' }
  const complete = (a: string) => ({ type: "tool-input-available", toolCallId: "t", toolName: "f", input: { a } })
  assert.deepEqual(textOf([delta, complete("b c")]), [["Tool call: f", '{"a": "b c"}']])
  assert.deepEqual(textOf([delta, complete("bc")]), [
    ["Tool call", '{"a": "b c"}'],
    ["Tool call: f", '{"a":"bc"}'],
  ])
})

/** Each word is a chunk: its id, then `+` for a role, its content, and `.` for the end. */
function repliesOf(words: string): string[] {
  const chunks = words.split(" ").map((word) => {
    const [, id, role, content, end] = /^(\d)(\+?)(\w*)(\.?)$/.exec(word) ?? []
    return { ...chunk({ role: role ? "assistant" : undefined, content }, end ? "stop" : null), id }
  })
  return textOf(chunks).map(([, text = ""]) => text)
}

test("chunks with ids of their own are one reply", () => {
  assert.deepEqual(repliesOf("1a 2b 3. 4c 5d."), ["ab", "cd"])
  assert.deepEqual(repliesOf("1+ 2a 2b 3c 4."), ["abc"])
  assert.deepEqual(repliesOf("1+a 2+b 3+c."), ["abc"])
})

test("replies with an id each stay apart", () => {
  assert.deepEqual(repliesOf("1+ 2+ 1a 2x 1b. 2y."), ["ab", "xy"])
  assert.deepEqual(repliesOf("1+a 1b 2+x 2y"), ["ab", "xy"])
  // A page that begins within both can only tell them apart once an id returns.
  assert.deepEqual(repliesOf("1a 2x 1b 2y 1c"), ["axy", "bc"])
  const question = { role: "user", content: "?" }
  assert.equal(textOf([chunk({ content: "a" }), question, { ...chunk({ content: "b" }), id: "new" }]).length, 3)
})

test("a live page continues a reply whose chunks have ids of their own", () => {
  const pages = new TextPages("json")
  const chunks = ["a", "b", "c"].map((content) => ({ ...chunk({ content }), id: content }))
  const read = (from: number, to: number) => {
    const span = { start: store(chunks.slice(0, from)).length, bytes: Buffer.from(store(chunks.slice(from, to))) }
    return pages.of(span).parts.map(({ text }) => text)
  }
  assert.deepEqual([read(0, 2), read(1, 3), read(0, 3)], [["ab"], ["bc"], ["abc"]])
})

test("tool calls that share an index stay apart", () => {
  const call = (id: string | undefined, name: string | undefined, text: string) =>
    chunk({ tool_calls: [{ index: 0, id, function: { name, arguments: text } }] })
  const expected = [
    ["Tool call: f", '{"a":1}'],
    ["Tool call: f", '{"a":2}'],
  ]
  for (const chunks of [
    [call("1", "f", '{"a":1}'), call("2", "f", '{"a":2}')],
    [call("", "f", '{"a":1}'), call("", "f", '{"a":2}')],
    [call("1", "f", '{"a"'), call(undefined, undefined, ":1}"), call("2", "f", ""), call("3", undefined, '{"a":2}')],
    [call("1", "f", '{"a"'), call("2", "f", '{"a"'), call("1", "f", ":1}"), call("2", undefined, ":2}")],
  ]) {
    assert.deepEqual(textOf(chunks), expected)
  }
})
