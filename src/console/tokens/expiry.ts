import { parseQuantity, SECONDS } from "../lib/quantity"

/** The end of a typed duration, in seconds since 1970. Undefined for empty text. */
export function parseExpiry(text: string): number | undefined {
  const seconds = parseQuantity(text, SECONDS)
  if (seconds === 0) throw new Error("The duration must be longer than 0 s.")
  return seconds && Math.floor(Date.now() / 1000) + seconds
}
