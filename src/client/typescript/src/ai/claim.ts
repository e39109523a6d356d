// Creates a reply's stream, and decides which request writes it.
import type { UIMessage, UIMessageChunk } from "ai"
import { hasType, WeirError } from "../errors.ts"
import { settlesWithin } from "../time.ts"
import type { Weir } from "../weir.ts"
import type { Writer, WriterOptions } from "../writer.ts"
import { continued, type RespondOptions } from "./options.ts"
import { BEGINNING, type Claim } from "./reply.ts"

/** Leaves time to respond within a second. */
const DEADLINE_MS = 900
/** Under that deadline, the next node is asked too after so long. */
const NEXT_NODE_MS = 300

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
    if (cause.type === "stream-closed" && (await weir.head(name))?.offset === BEGINNING) return undefined
    throw new WeirError("stream-exists", `${name} is taken: each reply needs a new name`, { status: 409, cause })
  }
}

/** Like `claim`, but fails with `unavailable` within a second. */
export async function claimQuickly<Message extends UIMessage>(weir: Weir, options: RespondOptions<Message>): Promise<ReplyWriter | undefined> {
  const { name } = options
  const claimed = claim(weir, options, (writerOptions) => openAtAnyNode(weir, name, writerOptions))
  if (await settlesWithin(DEADLINE_MS, claimed)) return claimed
  // An abort would not undo a create that is on its way, and only the claim shows that the stream is no other request's.
  claimed.then((writer) => writer && withdraw(weir, name, writer)).catch(() => {})
  throw new WeirError("unavailable", `${name} is not stored: Weir has not begun it within a second`)
}

/** Frees the name of a reply that will not be written. If that fails, the writer timeout ends the reply. */
export async function withdraw(weir: Weir, name: string, writer: ReplyWriter): Promise<void> {
  await writer.release().catch(() => {})
  await weir.delete(name, { incarnation: writer.position.incarnation }).catch(() => {})
}

/** Does not wait for the timeout of a silent node. The earlier attempts go on, as the cluster may only be slow. */
async function openAtAnyNode(weir: Weir, name: string, options: WriterOptions): Promise<ReplyWriter> {
  const { nodes } = weir.connection
  const opening = new AbortController()
  const attempts: Promise<ReplyWriter>[] = []
  for (;;) {
    const node = nodes.current
    attempts.push(weir.writer(name, { ...options, create: { ...options.create, signal: opening.signal } }))
    const isLast = attempts.length * NEXT_NODE_MS >= DEADLINE_MS
    if (isLast || (await settlesWithin(NEXT_NODE_MS, Promise.race(attempts)))) break
    nodes.leave(node)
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
