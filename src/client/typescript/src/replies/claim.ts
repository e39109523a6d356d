// Creates a reply's stream, and decides which request writes it.
import { hasType, isMissing, RestartError, WeirError } from "../errors.ts"
import type { Outbox } from "../outbox.ts"
import { BEGINNING } from "../read.ts"
import { settlesWithin } from "../time.ts"
import type { Weir } from "../weir.ts"
import { put, type Conditions, type CreateOptions } from "../write.ts"
import { WRITER_TIMEOUT_SECONDS } from "../writers.ts"
import type { Format } from "./format.ts"
import type { ReserveReplyOptions, ReplyLifetime } from "./options.ts"

const START_TIMEOUT_SECONDS = 3600
/** Time is counted in ticks, so that it hardly passes while the event loop is blocked. */
const TICK_MS = 100
/** Leaves time to respond within a second. */
const SILENCE_MS = 900
/** Weir may serve other requests while the reply's group has no leader. */
const DEADLINE_MS = 4000
/** The next node is asked too after so long. */
const NEXT_NODE_MS = 300
const MAX_ATTEMPTS = 3
/** Only so many replies at a time ask further nodes. In a burst all are slow, and further creates would add to that. */
const MAX_HEDGED = 8

/** For each client, the names whose create is repeated at another node. */
const hedgedNames = new WeakMap<Weir, Set<string>>()

export interface ClaimOptions extends ReplyLifetime {
  name: string
  /** Whether the page reads from memory, so that the stream can wait for larger batches. */
  instant?: boolean
  /** A worker creates no stream, as its reply may have been stopped or deleted, and have expired, while its job was waiting. */
  isReserved?: boolean
}

/** How a reply ends without its model. */
export type EarlyEnd = "stopped" | "interrupted"

/** There is no TTL by default, as the stream may be the only copy: even a callback that saves it can fail. */
function createOptions({ ttlSeconds, writerTimeoutSeconds = WRITER_TIMEOUT_SECONDS }: ReplyLifetime): CreateOptions {
  return { ttlSeconds, writerTimeoutSeconds }
}

/** Creates the stream without a claim. It may be repeated, and may come after a stop. */
export async function reserve(weir: Weir, name: string, options: ReserveReplyOptions): Promise<void> {
  const { startTimeoutSeconds = START_TIMEOUT_SECONDS, signal } = options
  let cause: unknown
  try {
    const { status } = await put(weir.connection, name, { ...createOptions(options), startTimeoutSeconds, signal })
    if (status === 201) return
  } catch (error) {
    if (!hasType(error, "stream-exists")) throw error
    cause = error
  }
  const stream = await emptyStream(weir, name, signal)
  if (!stream || (cause && !stream.closed)) throw takenError(name, cause)
}

/** Ends a reply only while it is empty, so never one that a worker has begun. Returns whether it has. */
export async function failUnclaimed(weir: Weir, format: Format<unknown>, name: string, signal?: AbortSignal): Promise<boolean> {
  const stream = await weir.head(name, { signal })
  if (!stream || stream.closed || stream.writerTimeoutSeconds === undefined) return false
  try {
    await endAsFailed(weir, format, name, { incarnation: stream.incarnation, expectedOffset: "-1", signal })
    return true
  } catch (error) {
    if (isMissing(error) || hasType(error, "offset-mismatch", "stream-closed", "incarnation-mismatch")) return false
    throw error
  }
}

async function endAsFailed(weir: Weir, format: Format<unknown>, name: string, conditions: Conditions): Promise<void> {
  const messages = [format.claim, ...(format.ending("failed") ?? [])]
  try {
    await weir.append(name, messages, { ...conditions, close: true })
  } catch (error) {
    if (!hasType(error, "quota-exceeded")) throw error
    // A bare close would fit, but would pass the reply off as stopped.
    await weir.delete(name, conditions)
  }
}

/** Fails if another request has begun the reply. A repeated create could not tell, but a repeated append can. */
export async function claim(weir: Weir, first: unknown, options: ClaimOptions, open = openOutbox): Promise<Outbox | EarlyEnd> {
  const { name } = options
  try {
    const outbox = await open(weir, options)
    if (!outbox.hasWriterTimeout) {
      await outbox.release()
      throw new WeirError("stream-exists", `${name} has no writer timeout`)
    }
    outbox.append(first)
    await outbox.flush()
    return outbox
  } catch (cause) {
    if (options.isReserved && isMissing(cause)) {
      throw new WeirError("stream-not-found", `${name} was not reserved, or has expired or been deleted`, { status: 404, cause })
    }
    if (!hasType(cause, "offset-mismatch", "stream-closed", "stream-exists")) throw cause
    const stream = cause.type === "stream-closed" ? await emptyStream(weir, name) : undefined
    if (!stream) throw takenError(name, cause)
    return stream.abandoned ? "interrupted" : "stopped"
  }
}

function openOutbox(weir: Weir, options: ClaimOptions, signal?: AbortSignal): Promise<Outbox> {
  const { sendIntervalMs, storeIntervalMs } = weir.connection
  const create = options.isReserved ? undefined : { ...createOptions(options), signal }
  return weir.writers.openOutbox(options.name, { create, expectedOffset: "-1" }, options.instant ? storeIntervalMs : sendIntervalMs)
}

/** Returns nothing unless the stream exists, and has never had a message. */
async function emptyStream(weir: Weir, name: string, signal?: AbortSignal): Promise<{ closed: boolean; abandoned: boolean } | undefined> {
  try {
    const batch = await weir.read(name, { offset: BEGINNING, maxBytes: 1, signal })
    return batch.messages.length === 0 ? batch : undefined
  } catch (error) {
    if (isMissing(error) || error instanceof RestartError) return undefined
    throw error
  }
}

/** An abandoned reply may be the caller's own, whose claim was stored although no response arrived. */
function takenError(name: string, cause: unknown): WeirError {
  const state = cause instanceof WeirError && cause.abandoned ? "was abandoned, as its writer timeout ran out" : "is taken"
  return new WeirError("stream-exists", `${name} ${state}: each reply needs a new name`, { status: 409, cause })
}

/** Like `claim`, but fails with `unavailable` once Weir is silent. The reply then goes on unstored, until `ended`. */
export async function claimQuickly(weir: Weir, first: unknown, options: ClaimOptions, ended: Promise<void>): Promise<Outbox | EarlyEnd> {
  const { name } = options
  const hedged = hedgedNames.get(weir) ?? new Set()
  hedgedNames.set(weir, hedged)
  const waiting = new AbortController()
  const claimed = claim(weir, first, options, () => openAtAnyNode(weir, options, hedged, waiting.signal))
  const isSettled = await settlesWhileServed(weir, claimed)
  waiting.abort()
  hedged.delete(name)
  if (isSettled) return claimed
  // An abort would not undo a create that is on its way, and only the claim shows that the stream is no other request's.
  // The stream stays while the model runs, as another process may stop the reply by closing it.
  Promise.all([claimed, ended]).then(([outbox]) => (typeof outbox === "string" ? undefined : withdraw(weir, name, outbox))).catch(() => {})
  throw new WeirError("unavailable", `${name} is not stored: Weir did not create the stream in time`)
}

/** Waits for a promise while Weir serves any request of this client. Returns whether it has settled. */
async function settlesWhileServed({ connection: { nodes } }: Weir, promise: Promise<unknown>): Promise<boolean> {
  let silentMs = 0
  for (let waitedMs = 0; waitedMs < DEADLINE_MS && silentMs < SILENCE_MS; waitedMs += TICK_MS) {
    const { servedCount } = nodes
    if (await settlesWithin(TICK_MS, promise)) return true
    silentMs = nodes.servedCount === servedCount ? silentMs + TICK_MS : 0
  }
  return false
}

/** Frees the name of a reply that will not be written. If that fails, the writer timeout ends the reply. */
export async function withdraw(weir: Weir, name: string, outbox: Outbox): Promise<void> {
  await outbox.release().catch(() => {})
  await weir.delete(name, { incarnation: outbox.position.incarnation }).catch(() => {})
}

/** Does not wait for the timeout of a silent node. The earlier attempts go on, as the cluster may only be slow. */
async function openAtAnyNode(weir: Weir, options: ClaimOptions, hedged: Set<string>, waiting: AbortSignal): Promise<Outbox> {
  const { nodes } = weir.connection
  const { name } = options
  const opening = new AbortController()
  const open = () => openOutbox(weir, options, opening.signal)
  let node = nodes.current
  const attempts = [open()]
  while (attempts.length < MAX_ATTEMPTS) {
    if ((await settlesWithin(NEXT_NODE_MS, Promise.race(attempts))) || waiting.aborted) break
    if (!hedged.has(name) && hedged.size >= MAX_HEDGED) continue
    hedged.add(name)
    nodes.leave(node)
    node = nodes.current
    attempts.push(open())
  }
  let first: Outbox | undefined
  try {
    first = await Promise.race(attempts)
    return first
  } finally {
    opening.abort()
    for (const attempt of attempts) attempt.then((outbox) => (outbox === first ? undefined : outbox.release())).catch(() => {})
  }
}
