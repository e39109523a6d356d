// Creates a reply's stream, and decides which request writes it.
import type { UIMessage, UIMessageChunk } from "ai"
import { hasType, WeirError } from "../errors.ts"
import { settlesWithin } from "../time.ts"
import type { Weir } from "../weir.ts"
import type { Writer, WriterOptions } from "../outbox.ts"
import { continued, type RespondOptions } from "../ai/options.ts"
import { BEGINNING, isStopMark, type Claim } from "../ai/reply.ts"
import { stateOf } from "../ai/state.ts"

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

export type ReplyWriter = Writer<UIMessageChunk>

/**
 * Fails if another request has begun the reply. A repeated create could not tell, but a repeated append can. Returns nothing if a
 * stop came first.
 */
export async function claim<Message extends UIMessage>(
  weir: Weir,
  { name, messages, ttlSeconds = 86_400, writerTimeoutSeconds = 20 }: RespondOptions<Message>,
  open = (options: WriterOptions): Promise<ReplyWriter> => weir.writer(name, options),
): Promise<ReplyWriter | undefined> {
  const first: Claim = { type: "start", continues: continued(messages) }
  try {
    const writer = await open({ create: { ttlSeconds, writerTimeoutSeconds }, expectedOffset: "-1" })
    writer.append(first)
    await writer.flush()
    return writer
  } catch (cause) {
    if (!hasType(cause, "offset-mismatch", "stream-closed", "stream-exists")) throw cause
    const stream = cause.type === "offset-mismatch" ? undefined : await weir.head(name)
    if (stream?.offset === BEGINNING && (cause.type === "stream-closed" || isStopMark(stream))) return undefined
    throw new WeirError("stream-exists", `${name} is taken: each reply needs a new name`, { status: 409, cause })
  }
}

/** Like `claim`, but fails with `unavailable` once Weir is silent. */
export async function claimQuickly<Message extends UIMessage>(weir: Weir, options: RespondOptions<Message>): Promise<ReplyWriter | undefined> {
  const { name } = options
  const waiting = new AbortController()
  const claimed = claim(weir, options, (writerOptions) => openAtAnyNode(weir, name, writerOptions, waiting.signal))
  const isSettled = await settlesWhileServed(weir, claimed)
  waiting.abort()
  stateOf(weir).hedged.delete(name)
  if (isSettled) return claimed
  // An abort would not undo a create that is on its way, and only the claim shows that the stream is no other request's.
  claimed.then((writer) => writer && withdraw(weir, name, writer)).catch(() => {})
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
export async function withdraw(weir: Weir, name: string, writer: ReplyWriter): Promise<void> {
  await writer.release().catch(() => {})
  await weir.delete(name, { incarnation: writer.position.incarnation }).catch(() => {})
}

/** Does not wait for the timeout of a silent node. The earlier attempts go on, as the cluster may only be slow. */
async function openAtAnyNode(weir: Weir, name: string, options: WriterOptions, waiting: AbortSignal): Promise<ReplyWriter> {
  const { nodes } = weir.connection
  const { hedged } = stateOf(weir)
  const opening = new AbortController()
  const open = () => weir.writer<UIMessageChunk>(name, { ...options, create: { ...options.create, signal: opening.signal } })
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
  let first: ReplyWriter | undefined
  try {
    first = await Promise.race(attempts)
    return first
  } finally {
    opening.abort()
    for (const attempt of attempts) attempt.then((writer) => (writer === first ? undefined : writer.release())).catch(() => {})
  }
}
