// A token's own limits, as text and as a form.
import type { TokenLimits } from "../api/tokens"
import { formatCount } from "../lib/format"
import { BYTES, COUNT, formatQuantity, parseQuantity } from "../lib/quantity"

export const LIMITS = [
  { key: "max_requests", label: "Requests per second", unit: "requests/s", scale: COUNT },
  { key: "max_bytes", label: "Bytes per second", unit: "bytes/s", scale: BYTES },
  { key: "max_live_reads", label: "Live reads", unit: "live reads", scale: COUNT },
  { key: "max_creates", label: "Creates per minute", unit: "creates/min", scale: COUNT },
] as const

export type LimitsForm = Partial<Record<keyof TokenLimits, string>>

export function formOf(limits: TokenLimits = {}): LimitsForm {
  const form: LimitsForm = {}
  for (const { key, scale } of LIMITS) form[key] = limits[key] === 0 ? "0" : formatQuantity(limits[key], scale)
  return form
}

/** Undefined if every field is empty. */
export function limitsOf(form: LimitsForm): TokenLimits | undefined {
  const limits: TokenLimits = {}
  for (const { key, scale } of LIMITS) {
    const text = form[key]?.trim()
    // 0 is no size, and so needs no unit.
    if (text) limits[key] = text === "0" ? 0 : parseQuantity(text, scale)
  }
  return Object.keys(limits).length > 0 ? limits : undefined
}

/** Empty for a token without limits of its own. */
export function describeLimits(limits: TokenLimits = {}): string {
  const parts = LIMITS.flatMap(({ key, unit, scale }) => {
    const limit = limits[key]
    if (typeof limit !== "number") return []
    if (limit === 0) return `unlimited ${unit}`
    return scale === BYTES ? `${formatQuantity(limit, scale)}/s` : `${formatCount(limit)} ${unit}`
  })
  return parts.join(", ")
}
