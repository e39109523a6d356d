const MIN_INTERVAL_MS = 50
const MAX_INTERVAL_MS = 400
const HALF_LIFE_MS = 5000
/** After so long without a 429, the throttle is off. */
const RECOVERY_MS = 30_000

/** Slows a client's writers down after 429. Each batch counts against a rate limit, so fewer leave room for other requests. */
export class Throttle {
  #intervalMs = 0
  #tightenedAt = -Infinity

  /** The least time between two batches of a writer. */
  intervalMs(now: number): number {
    const elapsedMs = now - this.#tightenedAt
    return elapsedMs > RECOVERY_MS ? 0 : this.#intervalMs / 2 ** (elapsedMs / HALF_LIFE_MS)
  }

  tighten(now: number): void {
    // Refusals that come together count as one.
    if (now - this.#tightenedAt < MIN_INTERVAL_MS) return
    this.#intervalMs = Math.min(Math.max(2 * this.intervalMs(now), MIN_INTERVAL_MS), MAX_INTERVAL_MS)
    this.#tightenedAt = now
  }
}
