import assert from "node:assert/strict"
import { test } from "node:test"
import { button, fill, MARKUP, open, page, shows, showsMessages, showsText } from "./support/browser.mjs"
import { append, create } from "./support/cluster.mjs"

const [HEAD, TAIL] = [MARKUP.slice(0, 9), MARKUP.slice(9)]
const ARGUMENTS = '{"id":9007199254740993}'
const ARGUMENT_DELTAS = [ARGUMENTS.slice(0, 8), ARGUMENTS.slice(8)]

/** JSON.stringify cannot write the number in ARGUMENTS. */
const stringify = (value) => JSON.stringify(value).replaceAll('"$ARGUMENTS"', ARGUMENTS)
const chunk = (delta, finish_reason = null) => ({ id: "c1", choices: [{ index: 0, delta, finish_reason }] })
const candidate = (part, finishReason) => ({
  candidates: [{ content: { role: "model", parts: [part] }, finishReason }],
})
const block = (index, content_block, ...deltas) => [
  { type: "content_block_start", index, content_block },
  ...deltas.map((delta) => ({ type: "content_block_delta", index, delta })),
  { type: "content_block_stop", index },
]

/** The same reply in each format. */
const REPLY = [
  ["Reasoning", "Hm, yes"],
  ["Assistant", MARKUP],
  [`Tool call: ${MARKUP}`, ARGUMENTS],
]
const THOUGHTS = ["Hm, ", "yes"]
const WORDS = [HEAD, TAIL]
const ITEMS = [
  { id: "r", type: "reasoning", summary: [{ type: "summary_text", text: THOUGHTS.join("") }] },
  { id: "m", type: "message", content: [{ type: "output_text", text: MARKUP }] },
  { id: "f", type: "function_call", name: MARKUP, arguments: ARGUMENTS },
]
const FORMATS = {
  vercel: [
    { type: "start" },
    ...THOUGHTS.map((delta) => ({ type: "reasoning-delta", id: "0", delta })),
    { type: "text-start", id: "0" },
    { type: "text-delta", id: "0", delta: HEAD },
    { type: "reasoning-end", id: "0" },
    { type: "tool-input-start", toolCallId: "t", toolName: MARKUP },
    { type: "text-delta", id: "0", delta: TAIL },
    ...ARGUMENT_DELTAS.map((inputTextDelta) => ({ type: "tool-input-delta", toolCallId: "t", inputTextDelta })),
    { type: "tool-input-available", toolCallId: "t", toolName: MARKUP, input: "$ARGUMENTS" },
    { type: "finish" },
  ],
  "vercel 4": [
    ...THOUGHTS.map((textDelta) => ({ type: "reasoning", textDelta })),
    ...WORDS.map((textDelta) => ({ type: "text-delta", textDelta })),
    { type: "tool-call", toolCallId: "t", toolName: MARKUP, args: "$ARGUMENTS" },
  ],
  "openai chat": [
    chunk({ role: "assistant", content: "" }),
    ...THOUGHTS.map((reasoning_content) => chunk({ reasoning_content, content: null })),
    ...WORDS.map((content) => chunk({ content })),
    chunk({ tool_calls: [{ index: 0, id: "t", function: { name: MARKUP, arguments: "" } }] }),
    ...ARGUMENT_DELTAS.map((text) => chunk({ tool_calls: [{ index: 0, function: { arguments: text } }] })),
    chunk({}, "tool_calls"),
  ],
  "openai responses": [
    ...THOUGHTS.map((delta) => ({ type: "response.reasoning_summary_text.delta", item_id: "r", delta })),
    { type: "response.output_item.added", item: { id: "m", type: "message" } },
    ...WORDS.map((delta) => ({ type: "response.output_text.delta", item_id: "m", content_index: 0, delta })),
    { type: "response.output_text.done", item_id: "m", content_index: 0, text: MARKUP },
    { type: "response.output_item.added", item: { id: "f", type: "function_call", name: MARKUP } },
    ...ARGUMENT_DELTAS.map((delta) => ({ type: "response.function_call_arguments.delta", item_id: "f", delta })),
    { type: "response.completed", response: { output: ITEMS } },
  ],
  anthropic: [
    ...block(0, { type: "thinking" }, ...THOUGHTS.map((thinking) => ({ type: "thinking_delta", thinking }))),
    ...block(1, { type: "text", text: "" }, ...WORDS.map((text) => ({ type: "text_delta", text }))),
    ...block(2, { type: "tool_use", name: MARKUP }, ...ARGUMENT_DELTAS.map((partial_json) => ({ partial_json }))),
  ],
  gemini: [
    ...THOUGHTS.map((text) => candidate({ text, thought: true })),
    ...WORDS.map((text) => candidate({ text })),
    candidate({ functionCall: { name: MARKUP, args: "$ARGUMENTS" } }, "STOP"),
  ],
  "ag-ui": [
    ...THOUGHTS.map((delta) => ({ type: "REASONING_MESSAGE_CONTENT", messageId: "r", delta })),
    { type: "TEXT_MESSAGE_START", messageId: "m", role: "assistant" },
    ...WORDS.map((delta) => ({ type: "TEXT_MESSAGE_CONTENT", messageId: "m", delta })),
    { type: "TOOL_CALL_START", toolCallId: "t", toolCallName: MARKUP },
    ...ARGUMENT_DELTAS.map((delta) => ({ type: "TOOL_CALL_ARGS", toolCallId: "t", delta })),
    { type: "RUN_FINISHED" },
  ],
  ollama: [
    ...THOUGHTS.map((thinking) => ({ message: { role: "assistant", content: "", thinking }, done: false })),
    ...WORDS.map((content) => ({ message: { role: "assistant", content }, done: false })),
    { message: { content: "", tool_calls: [{ function: { name: MARKUP, arguments: "$ARGUMENTS" } }] }, done: true },
  ],
}

test("the deltas of each SDK are joined into replies, which may use their ids again", async () => {
  // Each format follows a question with its name, so that no view can pass for the next.
  for (const [format, messages] of Object.entries(FORMATS)) {
    const name = `replies/${format}`
    await create(name, stringify([{ role: "user", content: format }, ...messages, ...messages]))
    await open("stream", { name, as: "text" })
    await showsText([["User", format], ...REPLY, ...REPLY])
  }
})

test("server-sent events in a text stream are joined, also on long lines", async () => {
  const long = "é".repeat(3000)
  const events = [HEAD, TAIL, long].map((content) => `event: chunk\ndata: ${stringify(chunk({ content }))}\n\n`)
  await create("replies/sse", `data: {"broken\\x"}\n${events.join("")}data: [DONE]\n`, { "Content-Type": "text/plain" })
  await open("stream", { name: "replies/sse", as: "text" })
  await showsText([
    ["Not interpreted", 'data: {"broken\\x"}'],
    ["Other fields", "event: chunk"],
    ["Assistant", MARKUP + long],
    ["Other fields", "event: chunk × 2"],
  ])
})

test("what is not understood is shown and found", async () => {
  const failed = { ...chunk({ content: "" }, "error"), error: { message: "Overloaded" }, provider: MARKUP }
  await create("replies/failed", stringify([chunk({ content: "Your" }), failed, { type: "data-retry", in: 5 }]))
  await open("stream", { name: "replies/failed", as: "text" })
  const otherFields = ["Other fields", JSON.stringify({ provider: MARKUP })]
  await showsText([
    ["Assistant", "Your"],
    ["Stopped: error", ""],
    ["Error", "Overloaded"],
    otherFields,
    ["Not interpreted: data-retry", '{"type":"data-retry","in":5}'],
  ])
  await shows("Assistant offset 0")
  await open("stream", { name: "replies/failed", as: "text", find: MARKUP })
  await showsText([otherFields])
})

test("the text grows live, and leads to its messages", async () => {
  const name = `replies/${MARKUP}`
  const delta = (delta) => JSON.stringify({ type: "text-delta", id: "0", delta })
  await create(name, delta(HEAD))
  await open("stream", { name })
  await button("Text").click()
  await showsText([["Assistant", HEAD]])
  await append(name, delta(TAIL))
  await showsText([["Assistant", MARKUP]])
  const ending = `[{"type":"tool-output-available","output":${ARGUMENTS}},{"type":"error","errorText":"Too long"}]`
  await append(name, ending)
  await page.reload()
  await showsText([
    ["Assistant", MARKUP],
    ["Tool result", ARGUMENTS],
    ["Error", "Too long"],
  ])
  await page.getByTitle("Show the raw messages").last().click()
  await showsMessages(['{"type": "error", "errorText": "Too long"}'])
})

test("a chosen field is joined, or holds an SDK's message", async () => {
  const messages = [
    ...WORDS.map((word) => ({ data: { words: [word] } })),
    { event: { type: "text-delta", delta: "wrapped" } },
    { data: { words: ["again"] } },
  ]
  await create("replies/own", JSON.stringify(messages))
  await open("stream", { name: "replies/own", as: "text" })
  await shows("These messages have no text")
  await fill("Field with the text", "data.words[0]")
  await page.keyboard.press("Enter")
  const raw = (...indexes) => ["Not interpreted", indexes.map((index) => JSON.stringify(messages[index])).join("\n")]
  await showsText([["Assistant", MARKUP], raw(2), ["Assistant", "again"]])
  assert.match(page.url(), /field=data.words/)
  await fill("Field with the text", "event")
  await button("Apply").click()
  await showsText([raw(0, 1), ["Assistant", "wrapped"], raw(3)])
})

test("pages of text begin and end between replies", async () => {
  // A page has 4,000 messages, so it would cut the first or the last reply.
  const reply = (text) => [{ role: "user", content: text }, ...Array(1500).fill({ type: "token", text })]
  const shown = (text) => [
    ["User", text],
    ["Token", text.repeat(1500)],
  ]
  await create("replies/long", JSON.stringify(["a", "b", "c"].flatMap(reply)))
  await open("stream", { name: "replies/long", as: "text" })
  await showsText(["b", "c"].flatMap(shown))
  await button("Earlier").click()
  await showsText(shown("a"))
  await open("stream", { name: "replies/long", as: "text", offset: "-1" })
  await showsText([...["a", "b"].flatMap(shown), ["User", "c"]])
  await button("Later").click()
  await showsText(shown("c").slice(1))
})
