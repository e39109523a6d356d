// A page that resumes starts from an empty message. If the reply continues one, the page needs that as chunks first.
import type { UIMessage, UIMessageChunk } from "ai"

/** A part or a chunk. Their fields differ between versions of the SDK. */
type Loose = { type: string } & Record<string, unknown>
type ToolPart = Loose & { approval?: Record<string, unknown> }

/** `hasResponses` says whether the page knows the chunk for the response to an approval, which `ai` 6 does not. */
export function chunksOf({ id, metadata, parts }: UIMessage, hasResponses = true): UIMessageChunk[] {
  const start = { type: "start", messageId: id, messageMetadata: metadata }
  const chunks: Loose[] = [start]
  let step: Loose | undefined
  for (const [index, part] of (parts as Loose[]).entries()) {
    if (part.type === "step-start") {
      chunks.push(...endOfStep(step))
      step = part
    }
    chunks.push(...chunksOfPart(part, index, hasResponses))
  }
  return [...chunks, ...endOfStep(step)] as UIMessageChunk[]
}

/** The part that starts a step keeps the fields of the chunk that finishes it, such as `runningToolResults`. */
function endOfStep(step: Loose | undefined): Loose[] {
  return step && Object.keys(step).length > 1 ? [{ ...step, type: "finish-step" }] : []
}

/** The transport of `ai` 6 refuses the response to an approval. A granted one is left out, as it is invalid without its response. */
export function chunksForVersion6(message: UIMessage): UIMessageChunk[] {
  const parts = message.parts.map((part) => ("approval" in part && part.approval?.approved ? { ...part, approval: undefined } : part))
  return chunksOf({ ...message, parts } as UIMessage, false)
}

function chunksOfPart(part: Loose, index: number, hasResponses: boolean): Loose[] {
  const { type, text, ...fields } = part
  if (type === "step-start") return [{ type: "start-step" }]
  if (type === "dynamic-tool" || type.startsWith("tool-")) return chunksOfTool(part as ToolPart, hasResponses)
  if (type !== "text" && type !== "reasoning") return [part]
  const id = part.id ?? `earlier-${index}`
  return [
    { type: `${type}-start`, id },
    { type: `${type}-delta`, id, delta: text },
    // Some versions of the SDK refuse a field that they do not know.
    { ...fields, type: `${type}-end`, id, state: undefined },
  ]
}

function chunksOfTool(part: ToolPart, hasResponses: boolean): Loose[] {
  const { toolCallId, output = null, preliminary, errorText, state } = part
  const chunks = [...chunksOfInput(part, hasResponses), ...chunksOfApproval(part, hasResponses)]
  const result = { ...callOf(part), providerMetadata: part.resultProviderMetadata }
  if (state === "output-available") chunks.push({ ...result, type: "tool-output-available", output, preliminary })
  if (state === "output-error") chunks.push({ ...result, type: "tool-output-error", errorText, providerExecuted: part.providerExecuted ?? false })
  if (state === "output-denied") chunks.push({ type: "tool-output-denied", toolCallId })
  return chunks
}

function callOf({ type, toolCallId, providerExecuted, toolMetadata }: ToolPart): Record<string, unknown> {
  return { toolCallId, providerExecuted, toolMetadata, dynamic: type === "dynamic-tool" }
}

/**
 * `tool-input-available` runs the page's `onToolCall` again, unless it names the provider as the executor, which a later chunk
 * must take back. A delta does not, but leaves a `rawInput` that only an output removes, and that a backend may refuse.
 * That is the lesser harm: only a call that waits for its result may run.
 */
function chunksOfInput(part: ToolPart, hasResponses: boolean): Loose[] {
  const { toolCallId, title, state, rawInput, inputEncoding, input = rawInput } = part
  const toolName = part.type === "dynamic-tool" ? part.toolName : part.type.slice("tool-".length)
  const named = { ...callOf(part), toolName, title, providerMetadata: part.callProviderMetadata }
  const available = { ...named, type: "tool-input-available", input: input ?? null }
  if (state === "input-available") return [available]
  const isAnswered = part.approval?.approved !== undefined
  const isTakenBack = isAnswered ? hasResponses : state === "output-error"
  if (isTakenBack && state !== "output-available") return [{ ...available, providerExecuted: true }]
  const inputTextDelta = state === "input-streaming" && typeof rawInput === "string" ? rawInput : (JSON.stringify(input) ?? "")
  return [{ ...named, type: "tool-input-start", inputEncoding }, { type: "tool-input-delta", toolCallId, inputTextDelta }]
}

function chunksOfApproval({ toolCallId, approval, providerExecuted = false }: ToolPart, hasResponses: boolean): Loose[] {
  if (!approval) return []
  const { id: approvalId, approved, reason, requestReason, descriptor, ...rest } = approval
  const request = { ...rest, type: "tool-approval-request", toolCallId, approvalId, approvalDescriptor: descriptor, reason: requestReason }
  if (approved === undefined) return [request]
  if (hasResponses) return [request, { type: "tool-approval-response", approvalId, approved, reason, providerExecuted }]
  // Either chunk ends the request, so that the user is not asked twice.
  return [request, approved ? { type: "tool-input-delta", toolCallId, inputTextDelta: "" } : { type: "tool-output-denied", toolCallId }]
}
