// A live read that goes on over any number of connections.
import type { Call, Connection } from "./connection.ts"
import { Credential, type Secret } from "./credential.ts"
import { isMissing, isTransient, RestartError, WeirError, type RestartReason } from "./errors.ts"
import { formatOf, fromBase64, type Format } from "./messages.ts"
import { defined, streamPath } from "./names.ts"
import { asRestart, checkStart, offsetParameter, startOf, UNCACHED, type Batch, type ReadOptions } from "./read.ts"
import { eventsOf, isEventStream, isOffline, pauseBeforeRetry } from "./reading.ts"
import { isPermanent, retryAfterMs } from "./repeat.ts"
import { backoffMs, MAX_BACKOFF_MS, onAbort, settlesWithin } from "./time.ts"
import { onVisibility, untilVisible } from "./visibility.ts"

const CREATION_POLL_MS = 1000
/** A connection that ends sooner counts as a failure, so that reconnects never become a busy loop. */
const MIN_CONNECTION_MS = 1000

export interface FollowOptions extends ReadOptions {
  /** A signed link, which replaces the token. A function is called again when that has expired. */
  link?: Secret
  /** Waits until the stream exists, instead of failing. */
  waitForStream?: boolean
  /**
   * Called in place of a `RestartError`. It must discard what was built from the stream. The iterator then starts again: from
   * the snapshot or the `tail` if it did so before, and otherwise from the oldest message.
   */
  onRestart?: (reason: RestartReason) => void | Promise<void>
  /** By default, a hidden tab has no connection, and catches up when it is shown. */
  readWhenHidden?: boolean
  /** Yields a batch without messages after so long without any other, also during an outage. */
  idleMs?: number
}

/** Where the next connection begins. */
interface Start {
  offset: string
  incarnation?: string
  tail?: number
}

interface Control {
  streamNextOffset: string
  upToDate?: boolean
  streamClosed?: boolean
  abandoned?: boolean
}

/** `follow` with the option `idleMs`. The read goes on between the empty batches, so that it still notices a silent node. */
export async function* followWithIdleBatches<T>(
  connection: Connection,
  name: string,
  options: FollowOptions,
  idleMs: number,
): AsyncGenerator<Batch<T>, void, undefined> {
  if (!(idleMs > 0 && idleMs < 1e8)) throw new RangeError("idleMs must be more than 0, and finite")
  const reading = new AbortController()
  const stopListening = onAbort(options.signal, () => reading.abort(options.signal?.reason))
  const batches = follow<T>(connection, name, { ...options, signal: reading.signal })
  let position = { offset: options.offset || "-1", incarnation: options.incarnation ?? "", upToDate: false }
  try {
    for (;;) {
      const next = batches.next()
      while (!(await settlesWithin(idleMs, next))) yield { ...position, start: position.offset, messages: [], closed: false, abandoned: false }
      const { done, value } = await next
      if (done) return
      position = { offset: value.offset, incarnation: value.incarnation, upToDate: value.upToDate }
      yield value
    }
  } finally {
    stopListening()
    reading.abort()
    await batches.return()
  }
}

/** Fails with `unavailable` once its connections have brought nothing for about `retryForMs`. */
export async function* follow<T>(
  connection: Connection,
  name: string,
  options: FollowOptions,
  retryForMs = Infinity,
): AsyncGenerator<Batch<T>, void, undefined> {
  const { signal, tail } = options
  const login = options.link === undefined ? { credential: connection.credential() } : { link: new Credential(options.link) }
  let start: Start = { offset: options.offset || "-1", incarnation: options.incarnation || undefined, tail }
  let wasUpToDate = false
  let failures = 0
  let failingSince: number | undefined
  for (let isFirst = true; ; isFirst = false) {
    // A tab that opens in the background gets what there is.
    if (!options.readWhenHidden && !isFirst) await untilVisible(signal)
    const attempt = new AbortController()
    const stopListening = [onAbort(signal, () => attempt.abort(signal?.reason))]
    if (!options.readWhenHidden) stopListening.push(onVisibility(true, () => attempt.abort()))
    const began = performance.now()
    failingSince ??= began
    let pauseMs = 0
    let cause: WeirError | undefined
    try {
      for await (const batch of readLive<T>(connection, name, start, login, attempt.signal)) {
        signal?.throwIfAborted()
        failingSince = undefined
        start = { offset: batch.offset, incarnation: batch.incarnation }
        if (batch.messages.length > 0 || batch.closed || batch.upToDate !== wasUpToDate) yield batch
        if (batch.closed) return
        wasUpToDate = batch.upToDate
        if (batch.upToDate && !options.readWhenHidden && globalThis.document?.hidden) break
      }
    } catch (caught) {
      signal?.throwIfAborted()
      const isAwaited = Boolean(options.waitForStream) && isMissing(caught)
      const error = isAwaited && start.incarnation ? new RestartError("deleted", name, caught) : asRestart(caught, name, start.offset)
      if (error instanceof RestartError) {
        if (!options.onRestart) throw error
        await options.onRestart(error.reason)
        const hasSnapshots = options.offset === "snapshot" && error.reason !== "snapshot-trimmed"
        start = { offset: hasSnapshots ? "snapshot" : "-1", tail }
        wasUpToDate = false
      } else if (isAwaited) {
        // All of its messages will be new.
        if (start.offset === "now") start = { offset: "-1" }
        pauseMs = CREATION_POLL_MS
      } else if (error instanceof WeirError && isTransient(error) && !isPermanent(error)) {
        connection.reportRetry(connection.nodes.current, error)
        pauseMs = retryAfterMs(error.headers)
        cause = error
      } else if (!attempt.signal.aborted) {
        throw error
      }
    } finally {
      stopListening.forEach((stop) => stop())
    }
    // The device's own outage says nothing about Weir.
    if (isOffline()) failingSince = undefined
    // A call gives up one pause before its time is over.
    if (failingSince !== undefined && performance.now() + Math.max(pauseMs, MAX_BACKOFF_MS) >= failingSince + retryForMs) {
      throw new WeirError("unavailable", cause?.message ?? `the live reads of ${name} keep ending before any event arrives`, { cause })
    }
    failures = performance.now() - began < MIN_CONNECTION_MS ? failures + 1 : 0
    await pauseBeforeRetry(Math.max(pauseMs, backoffMs(failures)), signal)
  }
}

/** The batches of one connection. Data counts only with the control event that follows it, which has its offset. */
async function* readLive<T>(
  connection: Connection,
  name: string,
  { offset, incarnation, tail }: Start,
  login: Pick<Call, "credential" | "link">,
  signal: AbortSignal,
): AsyncGenerator<Batch<T>> {
  const path = streamPath(name, { offset: offsetParameter(offset), tail, live: "sse" })
  const headers = defined({ "stream-incarnation": incarnation })
  const response = await connection.call({ method: "GET", path, headers, ...login, signal, isStreamed: true, init: UNCACHED })
  const reader = response.body?.getReader()
  try {
    const contentType = response.headers.get("weir-content-type")
    if (!reader || !contentType || !isEventStream(response)) {
      throw new WeirError("unknown", `the response for ${name} is not Weir's event stream: check that the URL points to Weir`)
    }
    checkStart(name, offset, response.headers)
    const format = formatOf(contentType)
    let messages: T[] = []
    let start = startOf(offset, response.headers)
    for await (const { event, data } of eventsOf(reader)) {
      if (event === "data") {
        messages = messages.concat(decodeEvent<T>(format, data))
      } else if (event === "control") {
        const control: Control = JSON.parse(data)
        yield {
          messages,
          start: start ?? control.streamNextOffset,
          offset: control.streamNextOffset,
          incarnation: response.headers.get("stream-incarnation") ?? "",
          upToDate: control.upToDate ?? false,
          closed: control.streamClosed ?? false,
          abandoned: control.abandoned ?? false,
        }
        messages = []
        start = control.streamNextOffset
      }
    }
  } finally {
    await reader?.cancel().catch(() => {})
  }
}

function decodeEvent<T>(format: Format, data: string): T[] {
  if (format === "json") return JSON.parse(data)
  return [(format === "text" ? data : fromBase64(data)) as T]
}
