import { Json, splitTopLevel } from "./json"

export const MAX_ROWS = 100
export const HEX_ROW_BYTES = 16
const MAX_LINE_BYTES = 2048
export const LINE_FEED = 10
const decoder = new TextDecoder()

/** `lines` is text in whole lines, where `text` cuts long ones into several rows. */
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

export function joinBytes(pieces: Uint8Array[]): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0))
  let position = 0
  for (const piece of pieces) {
    bytes.set(piece, position)
    position += piece.length
  }
  return bytes
}

/** Joins spans that follow each other. */
export const concat = (...spans: Span[]): Span => ({
  start: spans[0]?.start ?? 0,
  bytes: joinBytes(spans.map(({ bytes }) => bytes)),
})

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

/** A row of text, without its line end. */
export const lineIn = ({ bytes }: Span): string => decoder.decode(bytes).replace(/\r?\n$/, "")

/** A JSON message, or the object or array on a line of NDJSON or server-sent events. */
export function jsonIn({ bytes }: Span, format: Format): Json | undefined {
  if (format === "json") return new Json(decoder.decode(bytes.subarray(0, -1)).trim())
  const line = decoder
    .decode(bytes)
    .replace(/^data:/, "")
    .trim()
  return ["{}", "[]"].includes(line.slice(0, 1) + line.slice(-1)) ? new Json(line) : undefined
}

const ROW_LENGTHS: Record<Format, (span: Span) => Iterable<number>> = {
  *json({ bytes }) {
    // A single-byte encoding makes lengths count bytes. JSON's punctuation is the same in it.
    for (const message of splitTopLevel(new TextDecoder("latin1").decode(bytes), ",")) yield message.length + 1
  },
  text: ({ bytes }) => lineLengths(bytes, MAX_LINE_BYTES),
  lines: ({ bytes }) => lineLengths(bytes, Infinity),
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
