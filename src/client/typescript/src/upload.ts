// Tells a slow upload from a silent node. `fetch` shows no progress of an upload, so small requests beside it ask the node.
import type { Watchdog } from "./time.ts"

/** A body gets the time that it takes at this rate, as long as its node responds to probes. */
const BYTES_PER_MS = 50
/** Most uploads end before the first probe, which still has most of the timeout for its response. */
const PROBES_PER_TIMEOUT = 4

export function uploadMs({ body, hasStrictTimeout }: { body?: { length: number }; hasStrictTimeout?: boolean }): number {
  return hasStrictTimeout ? 0 : (body?.length ?? 0) / BYTES_PER_MS
}

/** Whether the time for an upload would noticeably delay a failover. */
export function needsProbes(uploadMs: number, timeoutMs: number): boolean {
  return uploadMs > timeoutMs / PROBES_PER_TIMEOUT
}

/** Fires the watchdog once no probe has got a response for `timeoutMs`. Returns a function that ends the probes. */
export function probeDuringUpload(watchdog: Watchdog, timeoutMs: number, probe: (signal: AbortSignal) => Promise<Response>): () => void {
  const ended = new AbortController()
  const awaitSilence = () => setTimeout(() => watchdog.fire(timeoutMs), timeoutMs)
  const planProbe = () => setTimeout(sendProbe, timeoutMs / PROBES_PER_TIMEOUT)
  let silence = awaitSilence()
  let nextProbe = planProbe()

  async function sendProbe(): Promise<void> {
    // A refusal shows just as well that the node runs. A 5xx may be a proxy's.
    const isAlive = await probe(ended.signal).then(({ status }) => status < 500, () => false)
    if (ended.signal.aborted) return
    nextProbe = planProbe()
    if (!isAlive) return
    clearTimeout(silence)
    silence = awaitSilence()
  }

  return () => {
    clearTimeout(silence)
    clearTimeout(nextProbe)
    ended.abort()
  }
}
