// Decides how many rounds of requests may be under way at once.
//
// A round that waits for the previous one is fuller, which saves CPU time on both sides. That is worth it while rounds are short,
// or while the nodes are busy. But where a round is spent waiting for disks and links, a message would only wait twice as long.

/** A round counts as ended after this time, so that a slow group does not hold up the streams of the others. */
const MAX_ROUND_MS = 25
/** With a shorter round, waiting for it costs less than a further request. */
const MIN_OVERLAPPED_MS = 1.5
const MAX_ROUNDS = 4
/** All rounds may overlap until they take this many times as long as the shortest. The rest is spent in queues, which more requests lengthen. */
const TOLERATED_SLOWDOWN = 2
/** The shortest round is that of the current period and the one before. */
const PERIOD_MS = 30_000

export interface Round {
  readonly beganAt: number
}

export class Rounds {
  /** The oldest comes first. */
  #open: Round[] = []
  #usualMs = 0
  #shortestMs = Infinity
  #earlierShortestMs = Infinity
  #periodBeganAt = -Infinity

  /** When the next round may begin, unless one ends before. */
  freeAt(): number {
    const oldest = this.#open.at(-this.#allowed())
    return oldest ? oldest.beganAt + MAX_ROUND_MS : -Infinity
  }

  begin(now: number): Round {
    const round = { beganAt: now }
    this.#open = this.#open.filter(({ beganAt }) => beganAt + MAX_ROUND_MS > now)
    this.#open.push(round)
    return round
  }

  /** Only a round that `hasWritten` has waited for the disks. */
  end(round: Round, now: number, hasWritten: boolean): void {
    this.#open = this.#open.filter((open) => open !== round)
    if (hasWritten) this.#record(now - round.beganAt, now)
  }

  #record(ms: number, now: number): void {
    if (now >= this.#periodBeganAt + PERIOD_MS) {
      this.#periodBeganAt = now
      this.#earlierShortestMs = this.#shortestMs
      this.#shortestMs = Infinity
    }
    this.#shortestMs = Math.min(this.#shortestMs, ms)
    this.#usualMs += (ms - this.#usualMs) / 8
  }

  #allowed(): number {
    const shortestMs = Math.min(this.#shortestMs, this.#earlierShortestMs)
    // Rounds that always outlast their limit overlap anyway.
    if (shortestMs < MIN_OVERLAPPED_MS || shortestMs >= MAX_ROUND_MS) return 1
    const slowdown = Math.max(1, this.#usualMs / (shortestMs * TOLERATED_SLOWDOWN))
    return Math.max(1, Math.floor(MAX_ROUNDS / slowdown))
  }
}
