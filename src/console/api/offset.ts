// An offset has the tag of a history, and a position: the number of stored bytes before it. See src/protocol/offset.rs.

/** One incarnation of a stream. */
interface Tagged {
  name: string
  incarnation?: string
}

const WHOLE = /^\d{16}_\d{16}$/
const NO_TAG = "0".repeat(16)

/** The latest tag that each stream has shown. A stream accepts it at every earlier position. */
const tags = new Map<string, string>()
const keyOf = ({ name, incarnation }: Tagged): string => `${incarnation ?? ""} ${name}`

export const isWholeOffset = (text: string): boolean => WHOLE.test(text.trim())

/** The position of an offset that a stream has returned. Its tag is kept for `formatOffset`. */
export function noteOffset(stream: Tagged, text: string): number {
  const tag = text.slice(0, 16)
  if (tag > (tags.get(keyOf(stream)) ?? NO_TAG)) tags.set(keyOf(stream), tag)
  return parseOffset(text)
}

export function formatOffset(stream: Tagged, position: number): string {
  const tag = position > 0 ? tags.get(keyOf(stream)) : undefined
  return `${tag ?? NO_TAG}_${String(position).padStart(16, "0")}`
}

/** The position of an offset, which may lack its tag and its leading zeros. */
export function parseOffset(text: string): number {
  const position = Number(/^(?:\d{16}_)?(\d{1,16})$/.exec(text.trim())?.[1])
  if (Number.isSafeInteger(position)) return position
  throw new Error(`“${text}” is not an offset. Give one that the stream has returned, or a position such as 4096.`)
}
