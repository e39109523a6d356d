// Exact sizes and durations, as people type them into forms.

export interface Scale {
  /** From the largest unit to the smallest. */
  units: Record<string, number>
  example: string
}

export const BYTES: Scale = {
  units: { TiB: 2 ** 40, TB: 1e12, GiB: 2 ** 30, GB: 1e9, MiB: 2 ** 20, MB: 1e6, KiB: 1024, kB: 1000, B: 1 },
  example: "a size such as 500 MB or 2 GiB",
}
export const SECONDS: Scale = {
  units: { d: 86_400, h: 3600, min: 60, m: 60, s: 1 },
  example: "a duration such as 90 s, 15 min, 12 h or 30 d",
}
export const COUNT: Scale = { units: { "": 1 }, example: "a whole number such as 1000" }

/** Returns undefined for empty text. The unit is required: a forgotten one would turn 30 days into 30 seconds. */
export function parseQuantity(text: string, { units, example }: Scale): number | undefined {
  if (!text.trim()) return undefined
  const [, integer, fraction = "", unit] = /^(\d+)(?:\.(\d+))?\s*([a-z]*)$/.exec(text.trim().toLowerCase()) ?? []
  const factor = Object.entries(units).find(([name]) => name.toLowerCase() === unit)?.[1] ?? NaN
  const value = (Number(integer + fraction) * factor) / 10 ** fraction.length
  if (!Number.isSafeInteger(value) || (fraction && factor === 1)) throw new Error(`“${text}” is not ${example}.`)
  return value
}

/** The inverse of `parseQuantity`. */
export function formatQuantity(value: number | null | undefined, { units }: Scale): string {
  if (value === null || value === undefined) return ""
  const [unit, factor] = Object.entries(units).find(([, factor]) => (value || 1) % factor === 0) ?? ["", 1]
  return `${value / factor} ${unit}`.trim()
}

/** Retention limits as text; empty without any. */
export const formatRetention = (bytes?: number | null, seconds?: number | null): string =>
  [formatQuantity(bytes, BYTES), formatQuantity(seconds, SECONDS)].filter(Boolean).join(" or ")
