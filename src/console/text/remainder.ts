// Subtracts from a message what its reader has accounted for. The text view shows the result, so no reader can drop a
// value by overlooking it.
import type { Json } from "../messages/json"
import type { Reading } from "./reading"

const setOf = (words: string): Set<string> => new Set(words.trim().split(/\s+/))

/** Left out of an envelope if they are plain values: ids, positions, times, the model, signatures and padding. */
const METADATA = setOf(`
  id item_id call_id tool_call_id tool_use_id messageId parentMessageId toolCallId responseId runId threadId
  index content_index output_index summary_index sequence_number
  created created_at completed_at createdAt createTime timestamp
  object model modelVersion service_tier system_fingerprint
  signature thoughtSignature encrypted_content obfuscation
`)
/** Left out of an envelope whatever they hold: counts of tokens. */
const USAGE = setOf("usage totalUsage usageMetadata")

export interface Remainder {
  /** JSON, with its values as they were written. */
  source: string
  /** Equal for remainders that have the same fields. */
  shape: string
}

/** What is left of a message, or undefined if nothing is. The readings must account for some of it. */
export function remainderOf(message: Json, readings: Reading[]): Remainder | undefined {
  const used = new Set<Json>()
  const envelopes = new Set<Json>()
  for (const reading of readings) {
    if ("envelope" in reading) envelopes.add(reading.envelope)
    if ("omitted" in reading) used.add(reading.omitted)
    if ("kind" in reading && reading.text) used.add(reading.text)
    if ("kind" in reading && reading.name) used.add(reading.name)
  }
  const entered = new Set<Json>()
  for (const value of [...used, ...envelopes]) {
    for (let at: Json | undefined = value; at && !entered.has(at); at = at.parent) entered.add(at)
  }

  const subtract = (value: Json): Remainder | undefined => {
    if (used.has(value) || value.isEmpty) return undefined
    if (!entered.has(value) || !value.hasMembers) return { source: value.source, shape: "" }
    const isArray = value.source.startsWith("[")
    const sources: string[] = []
    const shapes: string[] = []
    for (const [key, member] of value.entries) {
      const isMetadata = USAGE.has(key) || (METADATA.has(key) && !member.hasMembers)
      const left = isMetadata && envelopes.has(value) ? undefined : subtract(member)
      if (!left) continue
      sources.push(isArray ? left.source : `${JSON.stringify(key)}:${left.source}`)
      shapes.push(`${key}(${left.shape})`)
    }
    if (sources.length === 0) return undefined
    return { source: isArray ? `[${sources.join()}]` : `{${sources.join()}}`, shape: shapes.join() }
  }
  return subtract(message)
}
