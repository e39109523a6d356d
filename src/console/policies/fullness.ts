const NEARLY_FULL = 0.9

export type Fullness = "nearly full" | "used up"

/** Undefined for a quota with room, for one that counts each child apart, and without a quota. */
export function fullnessOf(used: number | null, max?: number | null): Fullness | undefined {
  if (typeof used !== "number" || typeof max !== "number") return undefined
  if (used >= max) return "used up"
  return used >= max * NEARLY_FULL ? "nearly full" : undefined
}
