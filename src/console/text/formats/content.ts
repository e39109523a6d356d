// Whole messages and their content blocks, as OpenAI, Anthropic, Gemini and the AI SDK write them.
import { Json } from "../../messages/json"
import { envelope, omitIf, type Reader, type Reading, type Shown, stopReason, WHOLE, whole } from "../reading"

const TEXT_TYPES = ["", "text", "input_text", "output_text", "refusal", "summary_text", "reasoning_text"]
const ORDINARY_STATES = ["streaming", "done", "input-available", "output-available", "output-error", "call", "result"]
const ORDINARY_ROLES = ["user", "assistant", "model", "tool", "function"]

/** The piece that text becomes, without the text. */
type Style = Omit<Shown, "text">

const blockEnvelope = (block: Json): Reading[] => [
  ...envelope(block, "type"),
  ...omitIf(block.at("state"), ...ORDINARY_STATES),
  ...omitIf(block.at("status"), "in_progress", "completed"),
]

const asReasoning = (style: Style): Style => ({ ...style, kind: "reasoning", name: undefined })

/** A string, or a block of text. */
export function textBlock(block: Json, style: Style): Reading[] {
  if (block.string !== undefined) return [{ ...style, text: block }]
  const text = block.first("text", "refusal", "content")
  if (text.string === undefined || !TEXT_TYPES.includes(block.at("type").text)) return []
  const thought = block.at("thought")
  return [
    ...blockEnvelope(block),
    ...omitIf(thought, "true", "false"),
    { ...(thought.text === "true" ? asReasoning(style) : style), text },
  ]
}

/** A string or blocks of text. Any other value is shown as it was written. */
export function textOf(value: Json, style: Style): Reading[] {
  const readings = value.items.flatMap((block) => (block.at("type").exists ? textBlock(block, style) : []))
  return readings.length > 0 ? readings : [{ ...style, text: value }]
}

function result(output: Json, name?: Json, failed?: Json): Reading[] {
  const kind = failed?.text === "true" ? "error" : "result"
  return [
    ...(failed ? omitIf(failed, "true", "false") : []),
    { end: WHOLE },
    ...textOf(output, { kind, name, id: WHOLE, ownLine: true }),
    { end: WHOLE },
  ]
}

const call: Reader = (block) =>
  whole("tool", block.first("input", "args", "arguments"), block.first("name", "toolName"))

const resultBlock: Reader = (block) =>
  result(
    block.first("output", "result", "content", "response"),
    block.first("name", "toolName"),
    block.first("is_error", "isError"),
  )

/** The AI SDK's UI messages have a call and its outcome in one part. */
function invocation(part: Json, name: Json): Reading[] {
  const output = part.first("output", "result")
  const error = part.at("errorText")
  return [
    ...envelope(part),
    ...omitIf(part.at("state"), ...ORDINARY_STATES),
    ...whole("tool", part.first("input", "args"), name),
    ...(output.exists ? result(output, name) : []),
    ...(error.exists ? whole("error", error, name) : []),
  ]
}

const TOOL_BLOCKS = new Map<string, Reader>([
  ["tool_use", call],
  ["server_tool_use", call],
  ["mcp_tool_use", call],
  ["function_call", call],
  ["custom_tool_call", call],
  ["tool-call", call],
  ["tool_result", resultBlock],
  ["mcp_tool_result", resultBlock],
  ["function_call_output", resultBlock],
  ["custom_tool_call_output", resultBlock],
  ["tool-result", resultBlock],
  ["dynamic-tool", (part) => invocation(part, part.at("toolName"))],
  ["tool-invocation", (part) => invocation(part.at("toolInvocation"), part.at("toolInvocation.toolName"))],
])

/** A tool's call or result, or nothing for any other block. */
export const toolBlock: Reader = (block) => {
  const type = block.at("type").text
  const readings = TOOL_BLOCKS.get(type)?.(block) ?? []
  const hasContent = readings.some((reading) => "kind" in reading && (reading.text?.exists || reading.name?.exists))
  return hasContent ? [...blockEnvelope(block), ...readings] : []
}

export function contentBlock(block: Json, style: Style): Reading[] {
  const type = block.at("type").text
  if (TOOL_BLOCKS.has(type)) return toolBlock(block)
  if (type === "step-start") return blockEnvelope(block)
  if (type === "thinking" || type === "reasoning") {
    const text = block.first("thinking", "reasoning", "text", "content")
    return [...blockEnvelope(block), ...textOf(text, asReasoning(style))]
  }
  if (type.startsWith("tool-") && block.at("state").exists) {
    const name = new Json(JSON.stringify(type.slice("tool-".length)))
    return [...blockEnvelope(block), ...invocation(block, name)]
  }
  const functionCall = block.at("functionCall")
  if (functionCall.exists) return [...envelope(block), ...envelope(functionCall), ...call(functionCall)]
  const response = block.at("functionResponse")
  if (response.exists) return [...envelope(block), ...envelope(response), ...resultBlock(response)]
  return textBlock(block, style)
}

/** The reasoning and the content of a message, or of a delta in OpenAI's chat format. */
export function contentOf(message: Json, style: Style): Reading[] {
  const reasoning = message.first("reasoning_content", "reasoning", "thinking")
  const content = message.first("parts", "content")
  const blocks = content.source.startsWith("[") ? content.items : undefined
  return [
    ...textOf(reasoning, asReasoning(style)),
    // Some servers write the reasoning under two names.
    ...omitIf(message.at("reasoning"), reasoning.text),
    ...(blocks ? blocks.flatMap((block) => contentBlock(block, style)) : [{ ...style, text: content }]),
    // Before version 5, the AI SDK repeats the text of `parts`.
    ...omitIf(message.at("content"), blocks?.map((block) => block.at("text").text).join("") ?? ""),
    { ...style, name: undefined, text: message.at("refusal") },
  ]
}

/** The complete calls of a message in OpenAI's chat format. */
export const toolCallsOf: Reader = (message) => [
  ...message.at("tool_calls").items.flatMap((toolCall) => {
    const called = toolCall.first("function", "custom")
    if (!called.exists) return toolCall.at("name").exists ? [...envelope(toolCall), ...call(toolCall)] : []
    return [
      ...envelope(toolCall),
      ...omitIf(toolCall.at("type"), "function", "custom"),
      ...envelope(called),
      ...call(called),
    ]
  }),
  ...call(message.at("function_call")),
]

export const isWholeMessage = (message: Json): boolean =>
  message.at("role").exists &&
  message.first("parts", "content", "tool_calls", "function_call", "refusal").exists &&
  !message.at("delta").exists

/** A complete message of a conversation, such as the user's. */
export const wholeMessage: Reader = (message) => {
  const role = message.at("role")
  const isResult = role.text === "tool" || role.text === "function"
  const style: Style = isResult
    ? { kind: "result", name: message.first("name", "tool_name"), id: WHOLE, ownLine: true }
    : { kind: "text", name: role, id: WHOLE, ownLine: true }
  // A turn that only calls a tool needs no empty part for its text.
  const content = contentOf(message, style).filter((reading) => !("kind" in reading) || isShown(reading))
  const invocations = message.at("parts").exists ? [] : message.at("toolInvocations").items
  const readings = [
    ...content,
    ...toolCallsOf(message),
    ...invocations.flatMap((part) => invocation(part, part.at("toolName"))),
  ]
  const isBlank = !readings.some((reading) => "kind" in reading && isShown(reading))
  return [
    ...envelope(message),
    ...omitIf(message.at("type"), "message"),
    ...omitIf(message.at("status"), "completed"),
    ...omitIf(role, ...ORDINARY_ROLES),
    ...readings,
    ...(isBlank ? whole(style.kind, undefined, isResult ? style.name : role) : []),
    { end: WHOLE },
    ...stopReason(message.at("stop_reason")),
  ]
}

const isShown = ({ kind, text, name }: Shown): boolean => !!text?.text || (kind !== "text" && !!name?.text)
