// Gives a page the events of a reply that it lacks.
import type { StreamInfo } from "../read.ts"
import { sleep } from "../time.ts"
import type { Weir } from "../weir.ts"
import { parseEventId, UNSTORED } from "./event-id.ts"
import { EventView } from "./events.ts"
import { reporter } from "./format.ts"
import type { ResumeReplyOptions } from "./options.ts"
import { noContent, Relay } from "./relay.ts"
import { followReply, readStored } from "./stored.ts"

/** A reload may overtake its question, whose route is still working before `begin`. This is less than a page waits for a response. */
const BEGIN_WAIT_MS = 10_000
const MIN_POLL_MS = 50
const MAX_POLL_MS = 1000
/** A request counts against the wait for at most this long, as an outage delays the reply's create too. */
const MAX_COUNTED_MS = 1000

export async function resume(weir: Weir, name: string | null | undefined, options: ResumeReplyOptions): Promise<Response> {
  const { lastEventId, signal } = options
  const last = lastEventId ? parseEventId(lastEventId) : undefined
  if (lastEventId && !last) return new Response("Last-Event-ID is not the id of an event of a reply.\n", { status: 400 })
  if (last && last.number === undefined) return noContent()
  if (!name && !last) return noContent()
  const stream = name ? await awaitStream(weir, name, last ? 0 : BEGIN_WAIT_MS, signal) : undefined
  const incarnation = last?.incarnation ?? stream?.incarnation ?? UNSTORED
  const newView = (viewOptions: ResumeReplyOptions) => new EventView(name ?? "", incarnation, viewOptions, last?.number)
  // If the page's reply is gone or another has taken its place, the page gets only an end.
  const isThere = name && stream?.incarnation === incarnation
  const { endEvent } = options
  if (endEvent && (!isThere || stream.closed)) {
    // The response meets any error again, and reports it.
    const trial = newView({ endEvent, onError() {} })
    const stored = isThere ? readStored(weir, name, signal) : Promise.resolve(undefined)
    if (await stored.then((batch) => trial.isEmpty(batch)).catch(() => false)) return noContent()
  }
  const follow = isThere ? (signal: AbortSignal) => followReply(weir, name, { incarnation, signal }) : undefined
  const page = new Relay({ view: newView(options), follow, onError: reporter(options) })
  page.readStored()
  return page.response
}

/** Returns nothing if the stream does not exist after so long. */
async function awaitStream(weir: Weir, name: string, waitMs: number, signal: AbortSignal | undefined): Promise<StreamInfo | undefined> {
  let leftMs = waitMs
  for (let pauseMs = MIN_POLL_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_POLL_MS)) {
    const askedAt = performance.now()
    const stream = await weir.head(name, { signal })
    leftMs -= Math.min(performance.now() - askedAt, MAX_COUNTED_MS)
    if (stream || pauseMs > leftMs) return stream
    await sleep(pauseMs, signal)
    leftMs -= pauseMs
  }
}
