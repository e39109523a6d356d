/** A request takes far more CPU than a message. Beyond this rate of single requests, batches grow instead. */
const TURNS_PER_SLOT = 10
const SLOT_MS = 10

/** Spreads the single requests of a client's writers over time. It has no timer, so each sender waits in its own async context. */
export class Pacer {
  #slotBeginsAt = -Infinity
  #freeTurns = 0

  /** Reserves a turn. Returns its time, which may have passed. */
  reserve(now: number): number {
    const slotEndsAt = this.#slotBeginsAt + SLOT_MS
    if (this.#freeTurns === 0 || now >= slotEndsAt) {
      this.#slotBeginsAt = Math.max(now, slotEndsAt)
      this.#freeTurns = TURNS_PER_SLOT
    }
    this.#freeTurns--
    return this.#slotBeginsAt
  }
}
