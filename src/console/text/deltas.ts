// Finds the text in the messages of AI SDKs. Each message is recognised by itself, so a stream may mix formats.
import type { Json } from "../messages/json"

export type Kind = "text" | "reasoning" | "tool" | "result" | "error"

export interface Piece {
  kind: Kind
  text: string
  /** Pieces with the same id are joined, also across others. Those without one are joined to their neighbours. */
  id?: string
  /** A role, a tool's name or a message's type. */
  name?: string
  /** Whether it repeats the pieces with its id, if there were any. */
  repeats?: boolean
}

/** Ends the part with this id and those with ids below it, such as `a/0` for `a`. Ids are often used again. */
export interface End {
  end: string
}

export type Delta = Piece | End

/** The id of the pieces that have none. */
export const NO_ID = "none"
export const ALL_IDS = ""

type Reader = (message: Json) => Delta[]

const whole = (kind: Kind, text: string, name?: string): Delta[] => [
  { kind, text, name, id: "whole" },
  { end: "whole" },
]

const endAll: Reader = () => [{ end: ALL_IDS }]

const failure: Reader = (message) =>
  whole("error", message.first("errorText", "error.message", "response.error.message", "error", "message").text)

/** Readers for a part whose messages have its id in one of `idFields`. */
function partOf(kind: Kind, ...idFields: string[]) {
  const idOf = (message: Json) => {
    const id = message.first(...idFields)
    return id.exists ? `${kind}/${id.text}` : undefined
  }
  const piece = (message: Json, ...fields: string[]): Piece => ({
    kind,
    id: idOf(message),
    name: message.first("toolName", "toolCallName", "role").string,
    text: message.first(...fields).text,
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
const result: Reader = (message) =>
  whole("result", message.first("output", "result", "content").text, message.at("toolName").string)

const VERCEL: Record<string, Reader> = {
  start: endAll,
  "text-start": text.start,
  "text-delta": text.delta,
  "text-end": text.end,
  "reasoning-start": reasoning.start,
  "reasoning-delta": reasoning.delta,
  "reasoning-end": reasoning.end,
  "tool-input-start": tool.start,
  "tool-input-delta": tool.delta,
  "tool-input-end": () => [],
  "tool-input-available": tool.complete,
  "tool-input-error": failure,
  "tool-output-available": result,
  "tool-output-error": failure,
  error: failure,
  abort: endAll,
  finish: endAll,
  // Before version 5.
  reasoning: reasoning.delta,
  "tool-call-streaming-start": tool.start,
  "tool-call-delta": tool.delta,
  "tool-call": tool.complete,
  "tool-result": result,
}

/** TanStack AI uses these too. */
const AG_UI: Record<string, Reader> = {
  TEXT_MESSAGE_START: text.start,
  TEXT_MESSAGE_CONTENT: text.delta,
  TEXT_MESSAGE_CHUNK: text.delta,
  TEXT_MESSAGE_END: text.end,
  THINKING_TEXT_MESSAGE_CONTENT: reasoning.delta,
  REASONING_MESSAGE_CONTENT: reasoning.delta,
  REASONING_MESSAGE_CHUNK: reasoning.delta,
  REASONING_MESSAGE_END: reasoning.end,
  TOOL_CALL_START: tool.start,
  TOOL_CALL_ARGS: tool.delta,
  TOOL_CALL_CHUNK: tool.delta,
  TOOL_CALL_END: tool.complete,
  TOOL_CALL_RESULT: result,
  RUN_ERROR: failure,
  RUN_FINISHED: endAll,
}

const blockId = (message: Json): string => `block/${message.at("index").text}`

const ANTHROPIC: Record<string, Reader> = {
  message_start: endAll,
  content_block_start: (message) => {
    const [id, block] = [blockId(message), message.at("content_block")]
    const name = block.at("name").string
    return [{ end: id }, { kind: name ? "tool" : "text", id, name, text: block.at("text").text }]
  },
  content_block_delta: (message) => {
    const [id, delta] = [blockId(message), message.at("delta")]
    return [
      { kind: "reasoning", id, text: delta.at("thinking").text },
      { kind: "text", id, text: delta.at("text").text },
      { kind: "tool", id, text: delta.at("partial_json").text },
    ]
  },
  content_block_stop: (message) => [{ end: blockId(message) }],
}

const itemId = (message: Json): string => `item/${message.first("item_id", "item.id").text}`
const itemDelta =
  (kind: Kind): Reader =>
  (message) => {
    const index = message.first("content_index", "summary_index")
    return [{ kind, id: itemId(message) + (index.exists ? `/${index.text}` : ""), text: message.at("delta").text }]
  }

const OPENAI_RESPONSES: Record<string, Reader> = {
  "response.output_item.added": (message) => [
    { kind: "tool", id: itemId(message), name: message.at("item.name").string, text: "" },
  ],
  "response.output_text.delta": itemDelta("text"),
  "response.refusal.delta": itemDelta("text"),
  "response.reasoning_text.delta": itemDelta("reasoning"),
  "response.reasoning_summary_text.delta": itemDelta("reasoning"),
  "response.function_call_arguments.delta": itemDelta("tool"),
  "response.custom_tool_call_input.delta": itemDelta("tool"),
  "response.output_item.done": (message) => [{ end: itemId(message) }],
  "response.failed": failure,
}

const BY_TYPE = new Map(Object.entries({ ...VERCEL, ...AG_UI, ...ANTHROPIC, ...OPENAI_RESPONSES }))

const openAiChat: Reader = (message) =>
  message.at("choices").items.flatMap((choice): Delta[] => {
    const id = `choice/${message.at("id").text}/${choice.at("index").text}`
    const delta = choice.first("delta", "message")
    const calls = delta.at("tool_calls").items.map((call): Piece => ({
      kind: "tool",
      id: `${id}/${call.first("index", "id").text}`,
      name: call.at("function.name").string,
      text: call.at("function.arguments").text,
    }))
    return [
      { kind: "reasoning", id, text: delta.first("reasoning_content", "reasoning").text },
      { kind: "text", id, text: choice.at("text").text + delta.at("content").text + delta.at("refusal").text },
      ...calls,
      ...(choice.at("finish_reason").text ? [{ end: id }] : []),
    ]
  })

const gemini: Reader = (message) =>
  message.at("candidates").items.flatMap((candidate): Delta[] => {
    const id = `candidate/${message.at("responseId").text}/${candidate.at("index").text || 0}`
    const parts = candidate.at("content.parts").items.flatMap((part): Delta[] => {
      const call = part.at("functionCall")
      if (call.exists) return [{ end: id }, ...whole("tool", call.at("args").text, call.at("name").string)]
      return [{ kind: part.at("thought").text === "true" ? "reasoning" : "text", id, text: part.at("text").text }]
    })
    return candidate.at("finishReason").exists ? [...parts, { end: id }] : parts
  })

const ollama: Reader = (message) => [
  { kind: "reasoning", text: message.first("message.thinking", "thinking").text },
  { kind: "text", text: message.first("message.content", "response").text },
  ...message
    .at("message.tool_calls")
    .items.flatMap((call) => whole("tool", call.at("function.arguments").text, call.at("function.name").string)),
  ...(message.at("done").text === "true" ? [{ end: NO_ID }] : []),
]

/** A complete message of a conversation, such as the user's. */
const chatMessage: Reader = (message) => {
  const content = message.first("parts", "content")
  const texts = content.items.map((part) => part.at("text").text).filter(Boolean)
  return whole("text", content.string ?? texts.join("\n"), message.at("role").string)
}

/** In an application's own format, a run of one type is a part, and a message without text ends it. */
function ownFormat(message: Json, text: string | undefined): Delta[] {
  return text === undefined ? [{ end: NO_ID }] : [{ kind: "text", text, name: message.first("role", "type").string }]
}

function recognise(message: Json): Delta[] {
  const type = message.at("type").text
  const known = BY_TYPE.get(type)
  if (known) return known(message)
  // The other events of the Responses API repeat text, or carry audio.
  if (type.startsWith("response.")) return []
  if (message.at("choices").exists) return openAiChat(message)
  if (message.at("candidates").exists) return gemini(message)
  if (message.at("done").exists && message.first("message.content", "response").exists) return ollama(message)
  if (message.at("role").exists && message.first("parts", "content").exists && !message.at("delta").exists) {
    return chatMessage(message)
  }
  return ownFormat(message, message.string ?? message.first("delta", "text", "content", "token").string)
}

/** What a message adds to the text. A `field` is the text itself or, if it is an object, the SDK's message. */
export function deltasOf(message: Json, field?: string): Delta[] {
  if (!field) return recognise(message)
  const value = message.at(field)
  return value.source.startsWith("{") ? recognise(value) : ownFormat(message, value.exists ? value.text : undefined)
}
