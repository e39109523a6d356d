// Reads that do not wait for new messages.
import type { Calls, Connection } from "./connection.ts"
import { hasType, isMissing, RestartError, WeirError } from "./errors.ts"
import { decode, formatOf } from "./messages.ts"
import { defined, streamPath } from "./names.ts"
import type { Position } from "./write.ts"

/** Messages in order, and the position after them. Pass its `offset` to a read that continues. */
export interface Batch<T> extends Position {
  messages: T[]
  /** The offset before the first message. It may be `-1` at the stream's beginning. */
  start: string
  /** Whether these were the last messages so far. */
  upToDate: boolean
  /** Whether the stream ends here for good. */
  closed: boolean
  /** Whether it was closed by its writer timeout. */
  abandoned: boolean
}

export interface ReadOptions {
  /** Where to begin: an offset of an earlier result, `now`, `snapshot`, or by default `-1`, the oldest message. */
  offset?: string
  /** Refuses any other incarnation of the stream. An offset of another history is refused without it too. */
  incarnation?: string
  /** Begins with the last so many messages, instead of at `-1`. */
  tail?: number
  signal?: AbortSignal
}

export interface PageOptions {
  /** Where the first page ends. By default at the tail. */
  before?: string
  /** Refuses any other incarnation of the stream. */
  incarnation?: string
  /** The most messages on a page. 100 by default. */
  size?: number
  /** Limits a page to about this size. It has at least one message. */
  maxBytes?: number
  signal?: AbortSignal
}

/** Messages in order, and the offsets at which they begin and end. */
export interface Page<T> {
  messages: T[]
  start: string
  end: string
  incarnation: string
}

export interface StreamInfo extends Position {
  contentType: string
  closed: boolean
  abandoned: boolean
  /** Present if the stream is trimmed. */
  earliestOffset?: string
  snapshotOffset?: string
  ttlSeconds?: number
  expiresAt?: Date
  writerTimeoutSeconds?: number
}

/** An offset that only this package knows. Unlike `-1`, it is refused once the stream has lost its beginning. */
export const BEGINNING = "beginning"

/** Chromium makes a request wait for another tab's to the same URL, unless it bypasses the cache. */
export const UNCACHED: RequestInit = { cache: "no-store" }

export function positionOf(headers: Headers): Position {
  const offset = headers.get("stream-next-offset")
  if (offset === null) {
    throw new WeirError("unknown", "the response has no Stream-Next-Offset: check that the URL points to Weir", { headers })
  }
  return { offset, incarnation: headers.get("stream-incarnation") ?? "" }
}

export function infoOf(headers: Headers): StreamInfo {
  const optional = <T>(name: string, parse: (text: string) => T) => {
    const text = headers.get(name)
    return text === null ? undefined : parse(text)
  }
  return {
    ...positionOf(headers),
    contentType: headers.get("content-type") ?? "",
    closed: headers.has("stream-closed"),
    abandoned: headers.has("weir-abandoned"),
    earliestOffset: optional("stream-earliest-offset", String),
    snapshotOffset: optional("stream-snapshot-offset", String),
    ttlSeconds: optional("stream-ttl", Number),
    expiresAt: optional("stream-expires-at", (text) => new Date(text)),
    writerTimeoutSeconds: optional("weir-writer-timeout", Number),
  }
}

/** Fails if the stream is missing, or is another incarnation. */
export async function requireHead(
  connection: Calls,
  name: string,
  { incarnation, signal }: { incarnation?: string; signal?: AbortSignal },
): Promise<StreamInfo> {
  const headers = defined({ "stream-incarnation": incarnation })
  return infoOf((await connection.call({ method: "HEAD", path: streamPath(name), headers, signal })).headers)
}

export async function head(connection: Connection, name: string, signal?: AbortSignal): Promise<StreamInfo | undefined> {
  try {
    return await requireHead(connection, name, { signal })
  } catch (error) {
    if (isMissing(error)) return undefined
    throw error
  }
}

/** Turns the errors after which a reader must start again into one. `offset` is where the read was to begin. */
export function asRestart(error: unknown, name: string, offset: string | undefined): unknown {
  if (error instanceof RestartError) return error
  if (hasType(error, "offset-trimmed")) return new RestartError(offset === "snapshot" ? "snapshot-trimmed" : "trimmed", name, error)
  if (hasType(error, "offset-gone", "incarnation-mismatch", "offset-beyond-tail")) return new RestartError("replaced", name, error)
  return error
}

export function offsetParameter(offset: string): string {
  return offset === BEGINNING ? "-1" : offset
}

/** `-1` reads from the oldest message, and so does `snapshot` without one at a node of 0.1.0. For some readers, that must be the first. */
export function checkStart(name: string, offset: string, headers: Headers): void {
  if (!headers.has("stream-earliest-offset")) return
  if (offset === BEGINNING) throw new RestartError("trimmed", name)
  if (offset === "snapshot" && !headers.has("stream-snapshot-offset")) throw new RestartError("snapshot-trimmed", name)
}

/** Where the messages of a read from `offset` begin. With `now`, only their end tells, so there is no result. */
export function startOf(offset: string, headers: Headers): string | undefined {
  if (offset === "now") return undefined
  const oldest = headers.get("stream-earliest-offset") ?? "-1"
  const named: Record<string, string> = { "-1": oldest, [BEGINNING]: oldest, snapshot: headers.get("stream-snapshot-offset") ?? oldest }
  return headers.get("stream-start-offset") ?? named[offset] ?? offset
}

async function get(connection: Connection, name: string, path: string, options: ReadOptions): Promise<Response> {
  const headers = defined({ "stream-incarnation": options.incarnation || undefined })
  try {
    return await connection.call({ method: "GET", path, headers, signal: options.signal, init: UNCACHED })
  } catch (error) {
    throw asRestart(error, name, options.offset)
  }
}

export async function read<T>(
  connection: Connection,
  name: string,
  options: ReadOptions & { maxBytes?: number },
): Promise<Batch<T>> {
  const bodies: Uint8Array[] = []
  let { incarnation, tail } = options
  let offset = options.offset || "-1"
  let start: string | undefined
  for (;;) {
    const path = streamPath(name, { offset: offsetParameter(offset), tail, max_bytes: options.maxBytes })
    const response = await get(connection, name, path, { offset, incarnation, signal: options.signal })
    checkStart(name, offset, response.headers)
    bodies.push(new Uint8Array(await response.arrayBuffer()))
    const info = infoOf(response.headers)
    start ??= startOf(offset, response.headers) ?? info.offset
    offset = info.offset
    incarnation = info.incarnation
    tail = undefined
    const upToDate = response.headers.has("stream-up-to-date")
    if (upToDate || options.maxBytes !== undefined) {
      const messages = decode<T>(formatOf(info.contentType), bodies)
      return { messages, start, offset, incarnation, upToDate, closed: info.closed, abandoned: info.closed && info.abandoned }
    }
  }
}

export async function* pagesBackwards<T>(
  connection: Connection,
  name: string,
  { before = "now", incarnation, size = 100, maxBytes, signal }: PageOptions,
): AsyncGenerator<Page<T>, void, undefined> {
  for (;;) {
    const path = streamPath(name, { offset: "-1", tail: size, before, max_bytes: maxBytes })
    const response = await get(connection, name, path, { incarnation, signal })
    const info = infoOf(response.headers)
    const messages = decode<T>(formatOf(info.contentType), [new Uint8Array(await response.arrayBuffer())])
    const start = response.headers.get("stream-start-offset")
    if (messages.length === 0 || start === null) return
    yield { messages, start, end: info.offset, incarnation: info.incarnation }
    before = start
    incarnation = info.incarnation
  }
}
