// The events of the AI SDK, AG-UI and Anthropic, by their `type`.
import type { Json } from "../../messages/json"
import {
  ALL_IDS,
  envelope,
  type Kind,
  NO_ID,
  omitIf,
  type Reader,
  type Reading,
  type Shown,
  stopReason,
  whole,
} from "../reading"
import { contentBlock } from "./content"

/** For events that only frame others. */
const frame: Reader = () => []

const endAll: Reader = () => [{ end: ALL_IDS }]

const finish: Reader = (message) => [{ end: ALL_IDS }, ...stopReason(message.at("finishReason"))]

/** The field `error` is read in every message. Without any of these fields, the type says that something failed. */
const failure: Reader = (message) => {
  const text = message.first("errorText", "message")
  const name = message.first("toolName", "code")
  if (text.text) return whole("error", text, name)
  return message.at("error").isEmpty ? whole("error", message.at("type"), name) : []
}

/** Readers for a part whose messages have its id in one of `idFields`. */
function partOf(kind: Kind, ...idFields: string[]) {
  const idOf = (message: Json) => {
    const id = message.first(...idFields)
    return id.exists ? `${kind}/${id.text}` : undefined
  }
  const piece = (message: Json, ...fields: string[]): Shown => ({
    kind,
    id: idOf(message),
    name: message.first("toolName", "toolCallName", "role"),
    text: message.first(...fields),
  })
  const end = (message: Json) => [{ end: idOf(message) ?? NO_ID }]
  return {
    start: (message: Json) => [...end(message), piece(message)],
    delta: (message: Json) => [piece(message, "delta", "textDelta", "inputTextDelta", "argsTextDelta", "text")],
    complete: (message: Json) => [{ ...piece(message, "input", "args"), repeats: true }, ...end(message)],
    end,
  }
}

const text = partOf("text", "messageId", "id")
const reasoning = partOf("reasoning", "messageId", "id")
const tool = partOf("tool", "toolCallId", "id")
const result: Reader = (message) => [
  ...omitIf(message.at("role"), "tool"),
  ...whole("result", message.first("output", "result", "content"), message.at("toolName")),
]

export const AI_SDK: Record<string, Reader> = {
  start: endAll,
  "start-step": frame,
  "text-start": text.start,
  "text-delta": text.delta,
  "text-end": text.end,
  "reasoning-start": reasoning.start,
  "reasoning-delta": reasoning.delta,
  "reasoning-end": reasoning.end,
  "tool-input-start": tool.start,
  "tool-input-delta": tool.delta,
  "tool-input-end": frame,
  "tool-input-available": tool.complete,
  "tool-input-error": failure,
  "tool-output-available": result,
  "tool-output-error": failure,
  error: failure,
  abort: (message) => [{ end: ALL_IDS }, ...whole("stop", message.at("reason"), message.at("type"))],
  "finish-step": (message) => stopReason(message.at("finishReason")),
  finish,
  // Before version 5.
  reasoning: reasoning.delta,
  "tool-call-streaming-start": tool.start,
  "tool-call-delta": tool.delta,
  "tool-call": tool.complete,
  "tool-result": result,
}

/** TanStack AI uses these too. */
export const AG_UI: Record<string, Reader> = {
  RUN_STARTED: frame,
  TEXT_MESSAGE_START: text.start,
  TEXT_MESSAGE_CONTENT: text.delta,
  TEXT_MESSAGE_CHUNK: text.delta,
  TEXT_MESSAGE_END: text.end,
  THINKING_START: frame,
  THINKING_TEXT_MESSAGE_START: reasoning.end,
  THINKING_TEXT_MESSAGE_CONTENT: reasoning.delta,
  THINKING_TEXT_MESSAGE_END: reasoning.end,
  THINKING_END: frame,
  REASONING_START: frame,
  REASONING_MESSAGE_START: (message) => [
    ...omitIf(message.at("role"), "assistant", "reasoning"),
    ...reasoning.end(message),
  ],
  REASONING_MESSAGE_CONTENT: reasoning.delta,
  REASONING_MESSAGE_CHUNK: reasoning.delta,
  REASONING_MESSAGE_END: reasoning.end,
  REASONING_END: frame,
  TOOL_CALL_START: tool.start,
  TOOL_CALL_ARGS: tool.delta,
  TOOL_CALL_CHUNK: tool.delta,
  TOOL_CALL_END: tool.complete,
  TOOL_CALL_RESULT: result,
  RUN_ERROR: failure,
  RUN_FINISHED: finish,
}

const blockId = (message: Json): string => `block/${message.at("index").text}`

function blockStart(block: Json, id: string): Reading[] {
  // The input follows in deltas.
  const isCall = block.at("type").text.endsWith("tool_use") && block.at("input").isEmpty
  if (isCall) return [...envelope(block, "type"), { kind: "tool", id, name: block.at("name") }]
  return contentBlock(block, { kind: "text", id })
}

export const ANTHROPIC: Record<string, Reader> = {
  message_start: (event) => [
    { end: ALL_IDS },
    ...envelope(event.at("message")),
    ...omitIf(event.at("message.type"), "message"),
    ...omitIf(event.at("message.role"), "assistant"),
  ],
  content_block_start: (event) => [{ end: blockId(event) }, ...blockStart(event.at("content_block"), blockId(event))],
  content_block_delta: (event) => {
    const id = blockId(event)
    const delta = event.at("delta")
    return [
      ...envelope(delta),
      ...omitIf(delta.at("type"), "thinking_delta", "signature_delta", "text_delta", "input_json_delta"),
      { kind: "reasoning", id, text: delta.at("thinking") },
      { kind: "text", id, text: delta.at("text") },
      { kind: "tool", id, text: delta.at("partial_json") },
    ]
  },
  content_block_stop: (event) => [{ end: blockId(event) }],
  message_delta: (event) => stopReason(event.at("delta.stop_reason")),
  message_stop: frame,
  ping: frame,
}
