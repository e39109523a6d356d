// The events of OpenAI's Responses API. Text comes in deltas, and again in the events that end its part, its item and
// the response. An item's parts therefore stay open until the response ends.
import type { Json } from "../../messages/json"
import { envelope, errorIn, type Kind, omitIf, type Reader, type Reading, stopReason, whole } from "../reading"
import { textBlock, toolBlock } from "./content"

/** The request's settings, which each event with a `response` repeats. */
const SETTINGS = [
  "background",
  "max_output_tokens",
  "max_tool_calls",
  "parallel_tool_calls",
  "previous_response_id",
  "reasoning.effort",
  "reasoning.summary",
  "store",
  "temperature",
  "text.format",
  "text.verbosity",
  "tool_choice",
  "tools",
  "top_logprobs",
  "top_p",
  "truncation",
]

const itemId = (id: Json): string => `item/${id.text}`

function partId(event: Json): string {
  const id = itemId(event.at("item_id"))
  const list = event.at("type").text.includes("summary") ? "summary" : "content"
  return `${id}/${list}/${event.at(`${list}_index`).text || 0}`
}

const delta =
  (kind: Kind): Reader =>
  (event) => [{ kind, id: partId(event), text: event.at("delta") }]

const done =
  (kind: Kind, field: string): Reader =>
  (event) => [{ kind, id: partId(event), name: event.at("name"), text: event.at(field), repeats: true }]

function part(block: Json, id: string): Reading[] {
  const isReasoning = ["summary_text", "reasoning_text"].includes(block.at("type").text)
  return textBlock(block, { kind: isReasoning ? "reasoning" : "text", id, repeats: true })
}

const item: Reader = (item) => {
  const id = itemId(item.at("id"))
  const type = item.at("type").text
  const known = [...envelope(item, "type"), ...omitIf(item.at("status"), "in_progress", "completed")]
  if (type === "function_call" || type === "custom_tool_call") {
    const text = item.first("arguments", "input")
    return [...known, { kind: "tool", id: `${id}/content/0`, name: item.at("name"), text, repeats: true }]
  }
  if (type !== "message" && type !== "reasoning") return toolBlock(item)
  return [
    ...known,
    ...omitIf(item.at("role"), "assistant"),
    ...["summary", "content"].flatMap((list) =>
      item.at(list).items.flatMap((block, index) => part(block, `${id}/${list}/${index}`)),
    ),
  ]
}

/** A response, within an event or as a message of its own. */
export const response: Reader = (response) => {
  const status = response.at("status")
  return [
    ...envelope(response, ...SETTINGS),
    ...response.at("output").items.flatMap((output) => [...item(output), { end: itemId(output.at("id")) }]),
    ...omitIf(status, "queued", "in_progress", "completed"),
    ...stopReason(response.at("incomplete_details.reason")),
  ]
}

const responseEvent: Reader = (event) => [...response(event.at("response")), ...errorIn(event.at("response"))]

/** The type says that the response is not complete, even if nothing else in the event does. */
const brokenOff: Reader = (event) => [
  ...responseEvent(event),
  ...omitIf(event.at("response.status"), "failed", "incomplete"),
  ...(event.first("response.error", "response.incomplete_details").isEmpty
    ? whole("stop", undefined, event.at("type"))
    : []),
]

const partEvent: Reader = (event) => part(event.at("part"), partId(event))

export const OPENAI_RESPONSES: Record<string, Reader> = {
  "response.queued": responseEvent,
  "response.created": responseEvent,
  "response.in_progress": responseEvent,
  "response.output_item.added": (event) => [{ end: itemId(event.at("item.id")) }, ...item(event.at("item"))],
  "response.content_part.added": partEvent,
  "response.content_part.done": partEvent,
  "response.reasoning_summary_part.added": partEvent,
  "response.reasoning_summary_part.done": partEvent,
  "response.output_text.delta": delta("text"),
  "response.output_text.done": done("text", "text"),
  "response.refusal.delta": delta("text"),
  "response.refusal.done": done("text", "refusal"),
  "response.reasoning_text.delta": delta("reasoning"),
  "response.reasoning_text.done": done("reasoning", "text"),
  "response.reasoning_summary_text.delta": delta("reasoning"),
  "response.reasoning_summary_text.done": done("reasoning", "text"),
  "response.function_call_arguments.delta": delta("tool"),
  "response.function_call_arguments.done": done("tool", "arguments"),
  "response.custom_tool_call_input.delta": delta("tool"),
  "response.custom_tool_call_input.done": done("tool", "input"),
  "response.output_item.done": (event) => item(event.at("item")),
  "response.completed": responseEvent,
  "response.incomplete": brokenOff,
  "response.failed": brokenOff,
}
