// For the tests: one conversation in each format, with the fields that the providers add.

const INPUT = { city: "Oslo" }
const ARGUMENTS = JSON.stringify(INPUT)
const USAGE = { input_tokens: 3, output_tokens: 5 }

const REPLY = [
  ["Reasoning", "Hm"],
  ["Assistant", "Let me look"],
  ["Tool call: weather", ARGUMENTS],
]
const QUESTION = ["User", "Rain?"]

export const chunk = (delta: object, finish_reason: string | null = null) => ({
  id: "chatcmpl-1",
  object: "chat.completion.chunk",
  created: 1,
  model: "m",
  choices: [{ index: 0, delta, logprobs: null, finish_reason }],
})

const block = (index: number, content_block: object, ...deltas: object[]) => [
  { type: "content_block_start", index, content_block },
  ...deltas.map((delta) => ({ type: "content_block_delta", index, delta })),
  { type: "content_block_stop", index },
]

export const ANTHROPIC = [
  { type: "message_start", message: { id: "m", type: "message", role: "assistant", content: [], usage: USAGE } },
  { type: "ping" },
  ...block(
    0,
    { type: "thinking", thinking: "" },
    { type: "thinking_delta", thinking: "Hm" },
    { type: "signature_delta", signature: "s" },
  ),
  ...block(1, { type: "text", text: "" }, { type: "text_delta", text: "Let me look" }),
  ...block(
    2,
    { type: "tool_use", id: "t", name: "weather", input: {} },
    { type: "input_json_delta", partial_json: ARGUMENTS },
  ),
  { type: "message_delta", delta: { stop_reason: "tool_use", stop_sequence: null }, usage: USAGE },
  { type: "message_stop" },
]

const OUTPUT_TEXT = { type: "output_text", text: "Let me look", annotations: [] }
const THOUGHT = { id: "r", type: "reasoning", summary: [{ type: "summary_text", text: "Hm" }] }
const MESSAGE = { id: "m", type: "message", status: "completed", role: "assistant", content: [OUTPUT_TEXT] }
const CALL = { id: "f", type: "function_call", call_id: "t", name: "weather", arguments: ARGUMENTS }
const RESPONSE = {
  id: "1",
  object: "response",
  status: "completed",
  error: null,
  temperature: 1,
  output: [THOUGHT, MESSAGE, CALL],
}

export const RESPONSES = [
  { type: "response.created", sequence_number: 0, response: { ...RESPONSE, status: "in_progress", output: [] } },
  { type: "response.output_item.added", output_index: 0, item: { ...THOUGHT, summary: [] } },
  { type: "response.reasoning_summary_text.delta", item_id: "r", summary_index: 0, delta: "Hm" },
  { type: "response.output_item.done", item: THOUGHT },
  { type: "response.output_item.added", item: { ...MESSAGE, status: "in_progress", content: [] } },
  { type: "response.content_part.added", item_id: "m", content_index: 0, part: { ...OUTPUT_TEXT, text: "" } },
  { type: "response.output_text.delta", item_id: "m", content_index: 0, delta: "Let me look", logprobs: [] },
  { type: "response.output_text.done", item_id: "m", content_index: 0, text: "Let me look" },
  { type: "response.content_part.done", item_id: "m", content_index: 0, part: OUTPUT_TEXT },
  { type: "response.output_item.done", item: MESSAGE },
  { type: "response.output_item.added", item: { ...CALL, arguments: "" } },
  { type: "response.function_call_arguments.delta", item_id: "f", delta: ARGUMENTS },
  { type: "response.function_call_arguments.done", item_id: "f", arguments: ARGUMENTS },
  { type: "response.output_item.done", item: CALL },
  { type: "response.completed", response: RESPONSE },
]

const TOOL_CALL = { id: "t", type: "function", function: { name: "weather", arguments: ARGUMENTS } }
const TURN = {
  role: "assistant",
  reasoning_content: "Hm",
  content: "Let me look",
  refusal: null,
  tool_calls: [TOOL_CALL],
}
const candidate = (part: object, finishReason?: string) => ({
  candidates: [{ content: { role: "model", parts: [part] }, finishReason }],
  usageMetadata: USAGE,
})

export const CONVERSATIONS = {
  "ai sdk": {
    messages: [
      { type: "start", messageId: "m" },
      { type: "start-step" },
      { type: "reasoning-delta", id: "0", delta: "Hm" },
      { type: "text-start", id: "0" },
      { type: "text-delta", id: "0", delta: "Let me look" },
      { type: "text-end", id: "0" },
      { type: "tool-input-start", toolCallId: "t", toolName: "weather" },
      { type: "tool-input-delta", toolCallId: "t", inputTextDelta: ARGUMENTS },
      { type: "tool-input-available", toolCallId: "t", toolName: "weather", input: INPUT },
      { type: "tool-output-available", toolCallId: "t", output: "dry" },
      { type: "finish-step" },
      { type: "abort", reason: "by the user" },
    ],
    parts: [...REPLY, ["Tool result", "dry"], ["Stopped: abort", "by the user"]],
  },
  "ai sdk, UI messages": {
    messages: [
      { id: "1", role: "user", parts: [{ type: "text", text: "Rain?" }] },
      {
        role: "assistant",
        parts: [
          { type: "step-start" },
          { type: "reasoning", text: "Hm", state: "done" },
          { type: "text", text: "Let me look", state: "done" },
          { type: "tool-weather", toolCallId: "t", state: "output-available", input: INPUT, output: "dry" },
          { type: "dynamic-tool", toolName: "map", state: "output-error", input: {}, errorText: "down" },
        ],
      },
    ],
    parts: [QUESTION, ...REPLY, ["Tool result: weather", "dry"], ["Tool call: map", "{}"], ["Error: map", "down"]],
  },
  "ai sdk 4, UI messages": {
    messages: [
      {
        role: "assistant",
        content: "Let me look",
        parts: [
          { type: "reasoning", reasoning: "Hm" },
          { type: "text", text: "Let me look" },
          {
            type: "tool-invocation",
            toolInvocation: { state: "result", toolName: "weather", args: INPUT, result: "dry" },
          },
        ],
      },
    ],
    parts: [...REPLY, ["Tool result: weather", "dry"]],
  },
  "ai sdk, model messages": {
    messages: [
      { role: "assistant", content: [{ type: "tool-call", toolCallId: "t", toolName: "weather", input: INPUT }] },
      { role: "tool", content: [{ type: "tool-result", toolName: "weather", output: { type: "json", value: 0 } }] },
    ],
    parts: [...REPLY.slice(2), ["Tool result: weather", '{"type":"json","value":0}']],
  },
  "openai chat": {
    messages: [
      chunk({ role: "assistant", content: "", refusal: null }),
      chunk({ reasoning_content: "Hm" }),
      chunk({ content: "Let me look" }),
      chunk({ tool_calls: [{ index: 0, ...TOOL_CALL }] }),
      chunk({}, "tool_calls"),
      { ...chunk({}), choices: [], usage: USAGE },
    ],
    parts: REPLY,
  },
  "openai chat, array contents": {
    messages: [
      ...["H", "m"].map((text) => chunk({ content: [{ type: "thinking", thinking: [{ type: "text", text }] }] })),
      chunk({ content: [{ type: "text", text: "Let me" }] }),
      chunk({ content: " look", tool_calls: [TOOL_CALL] }, "tool_calls"),
    ],
    parts: REPLY,
  },
  "openai chat, whole messages": {
    messages: [
      { role: "user", content: "Rain?" },
      { id: "1", object: "chat.completion", choices: [{ index: 0, message: TURN, finish_reason: "tool_calls" }] },
      { role: "assistant", content: null, tool_calls: [TOOL_CALL] },
      { role: "tool", tool_call_id: "t", content: "dry" },
    ],
    parts: [QUESTION, ...REPLY, ...REPLY.slice(2), ["Tool result", "dry"]],
  },
  "openai responses": { messages: RESPONSES, parts: REPLY },
  "openai responses, whole items": {
    messages: [RESPONSE, CALL, { type: "function_call_output", call_id: "t", output: "dry" }],
    parts: [...REPLY, ...REPLY.slice(2), ["Tool result", "dry"]],
  },
  anthropic: { messages: ANTHROPIC, parts: REPLY },
  "anthropic, whole messages": {
    messages: [
      {
        type: "message",
        role: "assistant",
        content: [
          { type: "thinking", thinking: "Hm", signature: "s" },
          { type: "text", text: "Let me look" },
          { type: "tool_use", id: "t", name: "weather", input: INPUT },
        ],
        stop_reason: "tool_use",
      },
      {
        role: "user",
        content: [
          { type: "tool_result", tool_use_id: "t", content: [{ type: "text", text: "dry" }] },
          { type: "tool_result", tool_use_id: "u", content: "down", is_error: true },
          { type: "text", text: "And" },
          { type: "text", text: "now?" },
        ],
      },
    ],
    parts: [...REPLY, ["Tool result", "dry"], ["Error", "down"], ["User", "And\nnow?"]],
  },
  gemini: {
    messages: [
      candidate({ text: "Hm", thought: true }),
      candidate({ text: "Let me look" }),
      candidate({ functionCall: { name: "weather", args: INPUT }, thoughtSignature: "s" }, "STOP"),
      { role: "user", parts: [{ functionResponse: { name: "weather", response: { rain: 0 } } }] },
    ],
    parts: [...REPLY, ["Tool result: weather", '{"rain":0}']],
  },
  "ag-ui": {
    messages: [
      { type: "RUN_STARTED", threadId: "1", runId: "1" },
      { type: "REASONING_MESSAGE_CONTENT", messageId: "r", delta: "Hm" },
      { type: "TEXT_MESSAGE_START", messageId: "m", role: "assistant" },
      { type: "TEXT_MESSAGE_CONTENT", messageId: "m", delta: "Let me look", timestamp: 1 },
      { type: "TOOL_CALL_START", toolCallId: "t", toolCallName: "weather" },
      { type: "TOOL_CALL_ARGS", toolCallId: "t", delta: ARGUMENTS },
      { type: "TOOL_CALL_END", toolCallId: "t" },
      { type: "TOOL_CALL_RESULT", toolCallId: "t", role: "tool", content: "dry" },
      { type: "RUN_FINISHED" },
    ],
    parts: [...REPLY, ["Tool result", "dry"]],
  },
  ollama: {
    messages: [
      { model: "m", created_at: "now", message: { role: "assistant", content: "", thinking: "Hm" }, done: false },
      { message: { role: "assistant", content: "Let me look" }, done: false },
      { message: { content: "", tool_calls: [{ function: { name: "weather", arguments: INPUT } }] }, done: false },
      { message: { role: "assistant", content: "" }, done: true, done_reason: "stop", eval_count: 5 },
    ],
    parts: REPLY,
  },
  "own format": {
    messages: ["a", { delta: "b" }, { type: "note", text: "c" }, { role: "system", content: "" }],
    parts: [
      ["Assistant", "ab"],
      ["Note", "c"],
      ["System", ""],
    ],
  },
} satisfies Record<string, { messages: unknown[]; parts: string[][] }>
