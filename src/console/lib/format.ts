const whole = new Intl.NumberFormat("en")
const rounded = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 })
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 })

export const formatCount = (count: number): string => whole.format(count)

export const formatRate = (perSecond: number): string => `${compact.format(perSecond)}/s`

export const plural = (count: number, noun: string): string => `${formatCount(count)} ${noun}${count === 1 ? "" : "s"}`

export function formatBytes(bytes: number): string {
  for (const unit of ["B", "kB", "MB", "GB", "TB"]) {
    if (bytes < 999.5) return `${rounded.format(bytes)} ${unit}`
    bytes /= 1000
  }
  return `${rounded.format(bytes)} PB`
}

export const formatLatency = (seconds: number): string =>
  seconds < 1 ? `${rounded.format(seconds * 1000)} ms` : `${rounded.format(seconds)} s`

/** A duration, rounded to one unit. */
export function formatDuration(seconds: number): string {
  if (seconds < 120) return `${Math.round(seconds)} s`
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`
  if (seconds < 172_800) return `${Math.round(seconds / 3600)} h`
  return plural(Math.round(seconds / 86_400), "day")
}

/** Turns one of the server's lower-case details into a sentence. */
export const sentence = (text: string): string =>
  text.replace(/^[a-z](?=[a-z']* )/, (first) => first.toUpperCase()).replace(/[^.!?]$/, "$&.")

/** The first two of the server's reasons as sentences, and how many follow. */
export const formatReasons = (reasons: string[]): string =>
  reasons.slice(0, 2).map(sentence).join(" ") + (reasons.length > 2 ? ` And ${reasons.length - 2} more.` : "")
