// Limits how many streams a worker handles at once, and says how many it should take.
import { MAX_ITEMS } from "../bulk.ts"

/** Beyond its free places, a worker takes the streams that it can handle in this time. So short turns need few requests. */
const LOOKAHEAD_MS = 500
/** It looks ahead by at most this many streams for each that it has handled since its last take. */
const LOOKAHEAD_GROWTH = 4
/** After this time, a stream that has found no place goes back, and a stream makes room if no place is free. */
export const TURN_MS = 1000

export class Places {
  readonly count: number
  /** Each is told whether it has got a place. */
  readonly #waiting = new Set<(hasPlace: boolean) => void>()
  #occupied = 0
  #turns = 0
  #turnsMs = 0

  constructor(count: number) {
    this.count = count
  }

  get areFull(): boolean {
    return this.#occupied >= this.count
  }

  /** Runs `turn` once a place is free. Returns without it if the stream should go to another worker instead. */
  async occupy(turn: () => Promise<void>): Promise<void> {
    if (!this.areFull) this.#occupied++
    else if (!(await this.#wait())) return
    const beganAt = performance.now()
    try {
      await turn()
    } finally {
      this.#turns++
      this.#turnsMs += performance.now() - beganAt
      const [next] = this.#waiting
      if (next) next(true)
      else this.#occupied--
    }
  }

  dismissWaiting(): void {
    for (const tell of this.#waiting) tell(false)
  }

  /** The size of the next take, if the worker still has `unfinished` streams. */
  nextTake(unfinished: number): number {
    const lookahead = this.#turns * Math.min(LOOKAHEAD_GROWTH, (this.count * LOOKAHEAD_MS) / this.#turnsMs)
    this.#turns = this.#turnsMs = 0
    return Math.min(this.count - unfinished + Math.floor(lookahead), MAX_ITEMS)
  }

  #wait(): Promise<boolean> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => tell(false), TURN_MS)
      const tell = (hasPlace: boolean) => {
        clearTimeout(timer)
        this.#waiting.delete(tell)
        resolve(hasPlace)
      }
      this.#waiting.add(tell)
    })
  }
}
