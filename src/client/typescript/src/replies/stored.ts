// Reads the stream of a reply.
import { isMissing } from "../errors.ts"
import { follow, type FollowOptions } from "../follow.ts"
import { BEGINNING, type Batch, type StreamInfo } from "../read.ts"
import type { Weir } from "../weir.ts"

export const STOP_MARK_TYPE = "text/x.weir-stop-mark"

/** The metadata of a reply's stream. A stop mark is no reply: one may have had its name, and have expired. */
export async function findReply(weir: Weir, name: string | null | undefined, signal?: AbortSignal): Promise<StreamInfo | undefined> {
  const stream = name ? await weir.head(name, { signal }) : undefined
  return stream?.contentType === STOP_MARK_TYPE ? undefined : stream
}

/** All messages of a reply, or `undefined` if there is none. Rejects if it is trimmed. */
export async function readStored<Message>(weir: Weir, name: string, signal?: AbortSignal): Promise<Batch<Message> | undefined> {
  try {
    const batch = await weir.read<Message>(name, { offset: BEGINNING, signal })
    const mayBeStopMark = batch.closed && batch.messages.length === 0
    return !mayBeStopMark || (await findReply(weir, name, signal)) ? batch : undefined
  } catch (error) {
    if (isMissing(error)) return undefined
    throw error
  }
}

/** What `onEnd` gets. Without a claim there is nothing, as an empty reply must not be saved in place of the message that it continues. */
export async function readClaimed<Message>(weir: Weir, name: string, incarnation: string): Promise<Batch<Message> | undefined> {
  const batch = await readStored<Message>(weir, name)
  return batch?.incarnation === incarnation && batch.messages.length > 0 ? batch : undefined
}

/** A page waits for it, so it reads in a hidden tab too, and gives up when any other request would. */
export function followReply<Message>({ connection }: Weir, name: string, options: FollowOptions): AsyncGenerator<Batch<Message>, void, undefined> {
  return follow<Message>(connection, name, { offset: BEGINNING, readWhenHidden: true, ...options }, connection.retryForMs)
}

export async function untilClosed(weir: Weir, name: string): Promise<void> {
  for await (const { closed } of followReply(weir, name, { offset: "now" })) {
    if (closed) return
  }
}
