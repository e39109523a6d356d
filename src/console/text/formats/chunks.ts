// The chunks of Gemini and Ollama, which have no `type`.
import { envelope, NO_ID, omitIf, type Reader, stopReason } from "../reading"
import { contentBlock, contentOf, toolCallsOf } from "./content"

const OLLAMA_COUNTS = [
  "total_duration",
  "load_duration",
  "prompt_eval_count",
  "prompt_eval_duration",
  "eval_count",
  "eval_duration",
]

export const gemini: Reader = (message) => [
  ...envelope(message),
  ...message.at("candidates").items.flatMap((candidate) => {
    const id = `candidate/${message.at("responseId").text}/${candidate.at("index").text || 0}`
    const reason = candidate.at("finishReason")
    return [
      { omitted: candidate.at("index") },
      ...omitIf(candidate.at("content.role"), "model"),
      ...candidate
        .at("content.parts")
        .items.flatMap((part) => [
          ...(part.at("functionCall").exists ? [{ end: id }] : []),
          ...contentBlock(part, { kind: "text", id }),
        ]),
      ...stopReason(reason),
      ...(reason.exists ? [{ end: id }] : []),
    ]
  }),
]

export const ollama: Reader = (chunk) => {
  const message = chunk.at("message")
  const done = chunk.at("done")
  return [
    ...envelope(chunk, ...OLLAMA_COUNTS),
    ...omitIf(done, "true", "false"),
    ...omitIf(message.at("role"), "assistant"),
    ...contentOf(message, { kind: "text" }),
    { kind: "reasoning", text: chunk.at("thinking") },
    { kind: "text", text: chunk.at("response") },
    ...toolCallsOf(message),
    ...stopReason(chunk.at("done_reason")),
    ...(done.text === "true" ? [{ end: NO_ID }] : []),
  ]
}
