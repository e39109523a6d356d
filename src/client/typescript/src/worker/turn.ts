// Passes what one lease of a stream brings to the application: the missed messages, each message, the close and the delete.
import { LeasedFence, type Fence } from "../producer.ts"
import type { Lease, Leases } from "./leases.ts"
import type { Delivery, Handler, WorkerOptions } from "./options.ts"
import { TURN_MS, type Places } from "./places.ts"
import type { Messages } from "./reads.ts"

/** A lease has this many epochs for its writes. No step begins with less than half of them. */
const EPOCHS_PER_LEASE = 1000

/** What the turns of one worker share. */
export interface Crew {
  readonly name: string
  readonly handler: Handler<never>
  readonly options: WorkerOptions
  readonly leases: Leases
  readonly places: Places
  readonly isStopping: boolean
  /** Returns a promise if timers and responses need a turn, as the handlers never wait. */
  pause(): Promise<void> | undefined
}

export class Turn {
  readonly #crew: Crew
  readonly #lease: Lease
  readonly #stream: string
  readonly #fence: Fence
  readonly #beganAt = performance.now()
  #steps = 0
  #epochs = 0

  constructor(crew: Crew, lease: Lease, stream: string, fencePrefix: string) {
    this.#crew = crew
    this.#lease = lease
    this.#stream = stream
    this.#fence = new LeasedFence(`${fencePrefix}/${stream}`, () => this.#nextEpoch(), stream, lease.taken.incarnation)
  }

  /** Rejects with the application's error. The lease's report has the progress until then. */
  async run({ messages, offsets, isClosed }: Messages): Promise<void> {
    const { taken, report } = this.#lease
    const { handler, options } = this.#crew
    if (taken.missed && !(await this.#step(taken.offset, "/missed", options.onMissed || logMissed))) return
    for (const [index, offset] of offsets.entries()) {
      if (!(await this.#step(offset, "", (delivery) => handler(messages[index] as never, delivery)))) return
    }
    const end = offsets.at(-1) ?? taken.offset
    if (isClosed) {
      report.closed = await this.#step(end, "/closed", options.onClose)
      if (!report.closed) return
    }
    if (taken.deleted) report.deleted = await this.#step(end, "/deleted", options.onDelete)
  }

  /** Returns false if the turn has ended before this step. */
  async #step(offset: string, keySuffix: string, call: ((delivery: Delivery) => unknown) | undefined): Promise<boolean> {
    const { leases, name } = this.#crew
    const lease = this.#lease
    await this.#crew.pause()
    // If a message is what ends the process, an operator must find the cursor right before it.
    if (!this.#isOver() && ((lease.taken.attempt > 1 && this.#steps > 0) || !lease.holds)) await leases.report(lease)
    if (this.#isOver() || !lease.holds) return false
    const attempt = this.#steps === 0 ? lease.taken.attempt : 1
    const { incarnation } = lease.taken
    // Two streams of one name may end at the same offset. The incarnation's second part tells them apart, and outlasts a restore.
    const key = `${name}/${this.#stream}@${offset}${keySuffix && `${keySuffix}/${incarnation?.split(".").at(-1) ?? ""}`}`
    const result = await call?.(new LeasedDelivery(lease, { stream: this.#stream, incarnation, offset, attempt, key, fence: this.#fence }))
    if (result && isGenerator(result)) throw new TypeError("a handler cannot be a generator, as its body would never run")
    this.#steps++
    lease.report.offset = offset
    return true
  }

  #isOver(): boolean {
    if (this.#crew.isStopping || this.#lease.isLost) return true
    if (this.#steps === 0) return false
    // A new lease also ends the reports after each step.
    const shouldMakeRoom = this.#crew.places.areFull || this.#lease.taken.attempt > 1
    return this.#epochs > EPOCHS_PER_LEASE / 2 || (shouldMakeRoom && performance.now() > this.#beganAt + TURN_MS)
  }

  #nextEpoch(): number {
    if (this.#epochs >= EPOCHS_PER_LEASE) throw new RangeError(`a handler can use its fence at most ${EPOCHS_PER_LEASE / 2} times for one message`)
    return this.#lease.taken.epoch + this.#epochs++
  }
}

class LeasedDelivery implements Delivery {
  declare stream: string
  declare incarnation: string | undefined
  declare offset: string
  declare attempt: number
  declare key: string
  declare fence: Fence
  readonly #lease: Lease

  constructor(lease: Lease, fields: Omit<Delivery, "signal">) {
    Object.assign(this, fields)
    this.#lease = lease
  }

  get signal(): AbortSignal {
    return this.#lease.signal
  }
}

function isGenerator(value: unknown): boolean {
  return Object.prototype.toString.call(value).endsWith("Generator]")
}

function logMissed({ stream, offset }: Delivery): void {
  console.warn(`weir-client: messages of ${stream} before ${offset} were trimmed or deleted before they were handled`)
}
