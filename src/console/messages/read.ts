// Reads one screenful of a stream, at a cost that does not depend on the stream's length.
import { eventual, send } from "../api/http"
import { formatOffset, isWholeOffset, noteOffset, parseOffset } from "../api/offset"
import { streamPath, type StreamRef } from "../api/streams"
import type { Params } from "../lib/url"
import { concat, endOf, formatOf, HEX_ROW_BYTES, MAX_ROWS, rowsOf, slice, type Span } from "./rows"
import { formatFor, type Selection } from "./view"

/** How much one request asks for. The server exceeds it only for a single message. */
const PAGE_BYTES = { json: 256 * 1024, text: 32 * 1024, binary: HEX_ROW_BYTES * (MAX_ROWS + 1) }
/** The text view reads more, as a message may be a single word. */
const JOINED_PAGE = { rows: 4000, bytes: 1024 * 1024 }
/** Above the largest `long_poll_timeout`. */
const LONG_POLL_TIMEOUT_MS = 3_700_000
const COMMA = 44

export interface Page extends Span {
  earliest: number
  upToDate: boolean
  closed: boolean
}

/** The read is eventual, so that it works without a quorum. It fails if the stream was re-created. */
export async function readPage(
  stream: StreamRef,
  query: Params,
  signal: AbortSignal,
  timeoutMs?: number,
): Promise<Page> {
  const request = {
    path: streamPath(stream.name),
    query,
    headers: { "Stream-Incarnation": stream.incarnation },
    timeoutMs,
  }
  const { headers, body } = await send(eventual(request), signal)
  // A JSON response is the stored bytes after a `[`, with `]` in place of the last comma.
  const isJson = formatOf(stream.contentType) === "json"
  const bytes = isJson ? body.subarray(body.length > 2 ? 1 : 2).fill(COMMA, -1) : body
  return {
    start: noteOffset(stream, headers.get("Stream-Next-Offset") ?? "") - bytes.length,
    bytes,
    earliest: parseOffset(headers.get("Stream-Earliest-Offset") ?? "0"),
    upToDate: headers.has("Stream-Up-To-Date"),
    closed: headers.has("Stream-Closed"),
  }
}

/** Fails if an offset that was typed or linked belongs to another history of the stream. */
export async function checkOffset(stream: StreamRef, text: string | undefined, signal: AbortSignal): Promise<void> {
  const offset = text?.trim() ?? ""
  if (!isWholeOffset(offset) || offset === formatOffset(stream, parseOffset(offset))) return
  await readPage(stream, { offset, max_bytes: 1 }, signal)
}

export class Reader {
  private readonly format
  private readonly pageBytes
  private readonly maxRows

  constructor(
    private readonly stream: StreamRef,
    as: Selection["as"],
    private readonly signal: AbortSignal,
  ) {
    this.format = formatFor(stream, { as })
    this.pageBytes = as === "text" ? JOINED_PAGE.bytes : PAGE_BYTES[formatOf(stream.contentType)]
    this.maxRows = as === "text" ? JOINED_PAGE.rows : MAX_ROWS
  }

  /** The first rows from a position, or from the beginning. */
  async from(position?: number): Promise<Span> {
    const page = await this.read({ offset: position === undefined ? "-1" : formatOffset(this.stream, position) })
    const start = position ?? page.earliest
    const span = slice(page, start, this.format === "json" ? Infinity : start + this.pageBytes)
    const rows = rowsOf(span, this.format)
    // The last line of a page may be cut off. The next page then begins with it.
    const isCut = this.format !== "json" && rows.length > 1 && !(page.upToDate && endOf(span) === endOf(page))
    return slice(span, start, rows[Math.min(this.maxRows, rows.length - Number(isCut))]?.start)
  }

  /** The last rows before a position, or before the tail. */
  async before(position?: number): Promise<Span> {
    return this.format === "json" ? this.messagesBefore(position) : this.bytesBefore(position)
  }

  /** Waits for appends, and returns the new last rows. Skips ahead if more than a page has arrived. */
  async follow(shown: Span): Promise<{ span: Span; closed: boolean }> {
    const page = await this.read(
      { offset: formatOffset(this.stream, endOf(shown)), live: "long-poll" },
      LONG_POLL_TIMEOUT_MS,
    )
    if (page.bytes.length === 0) return { span: shown, closed: page.closed }
    if (!page.upToDate) return { span: await this.before(), closed: false }
    return { span: this.lastRows(concat(shown, slice(page, endOf(shown)))), closed: page.closed }
  }

  /** With `before`, the server keeps the last messages if they do not all fit into a page. */
  private messagesBefore(position?: number): Promise<Span> {
    const before = position === undefined ? "now" : formatOffset(this.stream, position)
    return this.read({ offset: "-1", tail: this.maxRows, before })
  }

  /** Text and binary streams can be read from any position. */
  private async bytesBefore(position?: number): Promise<Span> {
    const now = await this.read({ offset: "now" })
    const end = Math.min(position ?? Infinity, endOf(now))
    const start = Math.max(now.earliest, end - this.pageBytes)
    let span: Span = { start, bytes: new Uint8Array() }
    while (endOf(span) < end) {
      const page = await this.read({ offset: formatOffset(this.stream, endOf(span)) })
      span = concat(span, slice(page, endOf(span), end))
      if (page.upToDate) break
    }
    // The first row is probably cut off, unless the stream begins there.
    const firstWhole = start > now.earliest ? rowsOf(span, this.format)[1] : undefined
    return this.lastRows(slice(span, firstWhole?.start ?? start))
  }

  private lastRows(span: Span): Span {
    const limit = endOf(span) - this.pageBytes
    // Splitting all of a huge append into lines would block the page.
    const recent = this.format === "json" ? span : slice(span, limit - this.pageBytes)
    const first = rowsOf(recent, this.format)
      .slice(-this.maxRows)
      .find((row) => endOf(row) > limit)
    return slice(span, first?.start ?? span.start)
  }

  private read(query: Params, timeoutMs?: number): Promise<Page> {
    return readPage(this.stream, { ...query, max_bytes: this.pageBytes }, this.signal, timeoutMs)
  }
}
