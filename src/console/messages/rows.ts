import { Json, splitTopLevel } from "./json"

export const MAX_ROWS = 100
export const HEX_ROW_BYTES = 16
const MAX_LINE_BYTES = 2048
const MAX_WHOLE_LINE_BYTES = 256 * 1024
export const LINE_FEED = 10
const decoder = new TextDecoder()

/** `lines` is text whose lines may hold JSON, and are therefore cut much later. */
export type Format = "json" | "text" | "lines" | "binary"

/** Stored bytes and the position of the first. A stored JSON message ends with a comma. */
export interface Span {
  start: number
  bytes: Uint8Array
}

export const endOf = ({ start, bytes }: Span): number => start + bytes.length

/** The part of `span` between two positions. */
export function slice(span: Span, from: number, to = Infinity): Span {
  const start = Math.min(Math.max(from, span.start), endOf(span))
  return { start, bytes: span.bytes.subarray(start - span.start, Math.max(start, to) - span.start) }
}

export function concat(first: Span, second: Span): Span {
  const bytes = new Uint8Array(first.bytes.length + second.bytes.length)
  bytes.set(first.bytes)
  bytes.set(second.bytes, first.bytes.length)
  return { start: first.start, bytes }
}

export function formatOf(contentType: string): Exclude<Format, "lines"> {
  const essence = contentType.replace(/;.*/, "").trim().toLowerCase()
  if (essence === "application/json") return "json"
  return /^text\/|[/+-](json|ndjson|jsonl|xml|yaml|javascript)$/.test(essence) ? "text" : "binary"
}

/** Splits a span into JSON messages, lines of text, or lines of a hex dump. */
export function rowsOf(span: Span, format: Format): Span[] {
  let start = span.start
  return Array.from(ROW_LENGTHS[format](span), (length) => slice(span, start, (start += length)))
}

/** A JSON message, or the object on a line of NDJSON or server-sent events. */
export function jsonIn({ bytes }: Span, format: Format): Json | undefined {
  if (format === "json") return new Json(decoder.decode(bytes.subarray(0, -1)).trim())
  const line = decoder
    .decode(bytes)
    .replace(/^data:/, "")
    .trim()
  return line.startsWith("{") && line.endsWith("}") ? new Json(line) : undefined
}

const ROW_LENGTHS: Record<Format, (span: Span) => Iterable<number>> = {
  *json({ bytes }) {
    // A single-byte encoding makes lengths count bytes. JSON's punctuation is the same in it.
    for (const message of splitTopLevel(new TextDecoder("latin1").decode(bytes), ",")) yield message.length + 1
  },
  text: ({ bytes }) => lineLengths(bytes, MAX_LINE_BYTES),
  lines: ({ bytes }) => lineLengths(bytes, MAX_WHOLE_LINE_BYTES),
  *binary({ start, bytes }) {
    for (let index = -(start % HEX_ROW_BYTES); bytes.length > Math.max(index, 0); index += HEX_ROW_BYTES) {
      yield HEX_ROW_BYTES + Math.min(index, 0)
    }
  },
}

function* lineLengths(bytes: Uint8Array, limit: number): Iterable<number> {
  while (bytes.length > 0) {
    const line = bytes.subarray(0, limit)
    const length = line.indexOf(LINE_FEED) + 1 || characterBoundary(bytes, line.length)
    yield length
    bytes = bytes.subarray(length)
  }
}

/** The first index from `index` on that is not inside a UTF-8 character. */
function characterBoundary(bytes: Uint8Array, index: number): number {
  const limit = index + 3
  while (index < limit && (bytes[index] ?? 0) >> 6 === 0b10) index++
  return index
}
