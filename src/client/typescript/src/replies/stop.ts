// Stops a reply, even one whose stream does not exist yet.
import { hasType, isMissing, isProblem, isTransient, WeirError } from "../errors.ts"
import { sleep } from "../time.ts"
import type { Weir } from "../weir.ts"
import { incarnationOf } from "../write.ts"
import { STOP_MARK_TYPE } from "./stored.ts"

const MARK_POLL_MS = 1000
const MIN_MARK_SECONDS = 300
const MAX_MARK_SECONDS = 86_400

export async function stop(weir: Weir, name: string, signal?: AbortSignal): Promise<void> {
  const own = [...weir.replies.drafts].filter((draft) => draft.name === name)
  // A model in this process must not start another tool while Weir is being told. But a draft closes its stream with its own
  // credentials, so a caller who may have others needs Weir's consent first.
  for (const draft of own) if (weir.connection.hasOneIdentity || draft.isUnstored) draft.stop()
  if (own.some(({ isUnstored }) => isUnstored)) return
  const existed = await closeIfExists(weir, name, signal)
  if (!existed) await leaveStopMark(weir, name, signal)
  for (const draft of own) draft.stop()
}

/** Resolves when another process has stopped an unstored reply: it leaves a mark, or closes the stream of a late claim. */
export async function untilMarked(weir: Weir, name: string, signal: AbortSignal): Promise<void> {
  for (;;) {
    await sleep(MARK_POLL_MS, signal)
    const stream = await weir.head(name, { signal }).catch(() => undefined)
    if (stream?.closed && !stream.abandoned) return
    // A create has come too late for its claim. Its stream is in the way of a mark.
    if (stream?.abandoned) await weir.delete(name, { incarnation: stream.incarnation, expectedOffset: "-1", signal }).catch(() => {})
  }
}

/** Takes the place of a missing stream. The mark outlasts the retries of the reply's create. */
async function leaveStopMark(weir: Weir, name: string, signal?: AbortSignal): Promise<void> {
  const ttlSeconds = Math.min(MIN_MARK_SECONDS + Math.ceil(weir.connection.retryForMs / 1000), MAX_MARK_SECONDS)
  try {
    await weir.create(name, { contentType: STOP_MARK_TYPE, closed: true, ttlSeconds, signal })
  } catch (error) {
    if (!(error instanceof WeirError) || isTransient(error) || !isProblem(error.headers)) throw error
    // The reply's create came first, or the token or a quota allows no mark.
    await closeIfExists(weir, name, signal)
  }
}

/** Returns whether there was a stream. The close can be repeated only with an incarnation, so a missing stream gets none. */
async function closeIfExists(weir: Weir, name: string, signal?: AbortSignal): Promise<boolean> {
  let incarnation: string | undefined
  try {
    incarnation = await incarnationOf(weir.connection, name, signal)
    await weir.close(name, { incarnation, signal })
    return true
  } catch (error) {
    if (!isMissing(error) && !hasType(error, "incarnation-mismatch")) throw error
    return incarnation !== undefined
  }
}
