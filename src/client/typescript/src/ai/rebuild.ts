// A page that resumes starts from an empty message. If the reply continues one, the page needs that as chunks first.
import type { UIMessage, UIMessageChunk } from "ai"

/** A part or a chunk. Their fields differ between versions of the SDK. */
type Loose = { type: string } & Record<string, unknown>

export function chunksOf({ id, metadata, parts }: UIMessage): UIMessageChunk[] {
  const start = { type: "start", messageId: id, messageMetadata: metadata }
  return [start, ...(parts as Loose[]).flatMap(chunksOfPart)] as UIMessageChunk[]
}

/** The transport of `ai` 6 refuses the response to an approval. A granted one is left out, as it is invalid without its response. */
export function chunksForVersion6(message: UIMessage): UIMessageChunk[] {
  const parts = message.parts.map((part) => ("approval" in part && part.approval?.approved ? { ...part, approval: undefined } : part))
  return chunksOf({ ...message, parts } as UIMessage).filter(({ type }) => type !== "tool-approval-response")
}

function chunksOfPart(part: Loose, index: number): Loose[] {
  const { type, text, ...fields } = part
  if (type === "step-start") return [{ type: "start-step" }]
  if (type === "dynamic-tool" || type.startsWith("tool-")) return chunksOfTool(part)
  if (type !== "text" && type !== "reasoning") return [part]
  const id = `earlier-${index}`
  return [
    { type: `${type}-start`, id },
    { type: `${type}-delta`, id, delta: text },
    // Some versions of the SDK refuse a field that they do not know.
    { ...fields, type: `${type}-end`, id, state: undefined },
  ]
}

function chunksOfTool(part: Loose): Loose[] {
  const { toolCallId, providerExecuted, toolMetadata, title, input, output, errorText, state } = part
  const dynamic = part.type === "dynamic-tool"
  const call = { toolCallId, providerExecuted, toolMetadata, dynamic }
  const toolName = dynamic ? part.toolName : part.type.slice("tool-".length)
  const named = { ...call, toolName, title, providerMetadata: part.callProviderMetadata }
  if (state === "input-available") return [{ ...named, type: "tool-input-available", input }]
  // That chunk would run the page's tool again, so the input of any other call comes as a delta.
  const delta = (inputTextDelta = "") => ({ type: "tool-input-delta", toolCallId, inputTextDelta })
  const chunks: Loose[] = [{ ...named, type: "tool-input-start" }, delta(JSON.stringify(input === undefined ? part.rawInput : input))]
  if (part.approval) {
    const { id: approvalId, approved, reason, requestReason, descriptor, ...rest } = part.approval as Loose
    const request = { toolCallId, approvalId, approvalDescriptor: descriptor, reason: requestReason }
    chunks.push({ ...rest, ...request, type: "tool-approval-request" })
    // `ai` 6 ignores the response. There the empty delta ends the request, so that the user is not asked twice.
    if (approved !== undefined) chunks.push(delta(), { type: "tool-approval-response", approvalId, approved, reason })
  }
  const result = { ...call, providerMetadata: part.resultProviderMetadata }
  if (state === "output-available") chunks.push({ ...result, type: "tool-output-available", output })
  if (state === "output-error") chunks.push({ ...result, type: "tool-output-error", errorText })
  if (state === "output-denied") chunks.push({ type: "tool-output-denied", toolCallId })
  return chunks
}
