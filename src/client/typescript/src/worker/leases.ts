// Keeps a worker's leases, and reports its progress.
import { inRequests } from "../bulk.ts"
import { isTransient } from "../errors.ts"
import { afterThisTurn } from "../runtime.ts"
import { settlesWithin, Watchdog } from "../time.ts"
import type { StreamReport, Subscription, TakenStream } from "./subscription.ts"

/** After a crash, about this much work is done again. */
const PROGRESS_INTERVAL_MS = 1000
/** How long the end of a lease may wait for those of the other streams in a backlog. */
const GATHER_MS = 500
/** So several renewals can fail, each at another node, before a lease ends. */
const RENEWALS_PER_LEASE = 6
/** Weir keeps no more of an error. */
const MAX_ERROR_CHARACTERS = 500

export class Lease {
  readonly taken: TakenStream
  /** What the next report says. */
  readonly report: StreamReport
  /** The lease time after the request was sent that has begun or renewed it. */
  validUntil: number
  reportedOffset: string
  #controller: AbortController | undefined
  isLost = false

  constructor(taken: TakenStream, validUntil: number) {
    this.taken = taken
    this.report = { path: taken.path, epoch: taken.epoch }
    this.validUntil = validUntil
    this.reportedOffset = taken.offset
  }

  /** Whether it certainly does. A process that was frozen learns it here, before its timers fire. */
  get holds(): boolean {
    return !this.isLost && performance.now() < this.validUntil
  }

  /** A signal is slow to make, and most handlers never use one. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    this.abortIfOverdue()
    return this.#controller.signal
  }

  /** Unless a handler has its signal, an overdue lease can still be renewed, as Weir keeps it until another worker takes the stream. */
  abortIfOverdue(): void {
    if (this.#controller && !this.holds) this.lose()
  }

  /** Makes the next report say that the next step has failed. */
  fail(error: unknown): void {
    // Weir would refuse the whole report for half of a surrogate pair.
    this.report.error = new TextDecoder().decode(new TextEncoder().encode(describe(error).slice(0, MAX_ERROR_CHARACTERS)))
  }

  lose(): void {
    this.isLost = true
    this.#controller?.abort(new Error(`another worker may have taken ${this.taken.path} over`))
  }
}

export class Leases {
  readonly #subscription: Subscription
  readonly #onError: (error: unknown) => void
  readonly #all = new Set<Lease>()
  readonly #due = new Set<Lease>()
  readonly #timer: ReturnType<typeof setInterval>
  #sending: Promise<void> = Promise.resolve()
  #next: Promise<void> | undefined
  #hurry = () => {}

  constructor(subscription: Subscription, onError: (error: unknown) => void) {
    this.#subscription = subscription
    this.#onError = onError
    this.#timer = setInterval(() => this.#tick(), Math.min(PROGRESS_INTERVAL_MS, subscription.leaseMs / RENEWALS_PER_LEASE))
  }

  add(taken: TakenStream, sentAt: number): Lease {
    const lease = new Lease(taken, sentAt + this.#subscription.leaseMs)
    this.#all.add(lease)
    return lease
  }

  /** Reports on a stream, together with all others that are due by the time that the running request ends. Never rejects. */
  report(lease: Lease): Promise<void> {
    const reported = this.#reportSoon(lease)
    this.#hurry()
    return reported
  }

  /** Ends a lease. One that seemed lost is reported too, as Weir takes its progress until another worker has the stream. */
  async end(lease: Lease, mayWait: boolean): Promise<void> {
    lease.report.done = true
    await (mayWait ? this.#reportSoon(lease) : this.report(lease))
    this.#all.delete(lease)
  }

  close(): void {
    clearInterval(this.#timer)
  }

  #reportSoon(lease: Lease): Promise<void> {
    this.#due.add(lease)
    if (!this.#next) {
      const gathered = settlesWithin(GATHER_MS, new Promise<void>((resolve) => (this.#hurry = resolve)))
      this.#next = this.#sending = Promise.all([this.#sending, gathered]).then(() => this.#sendDue())
    }
    return this.#next
  }

  #tick(): void {
    const { leaseMs } = this.#subscription
    const renewBefore = performance.now() + leaseMs - leaseMs / RENEWALS_PER_LEASE
    for (const lease of this.#all) {
      lease.abortIfOverdue()
      const hasProgress = (lease.report.offset ?? lease.reportedOffset) !== lease.reportedOffset
      if (!lease.isLost && !lease.report.done && (hasProgress || lease.validUntil < renewBefore)) void this.report(lease)
    }
  }

  async #sendDue(): Promise<void> {
    // The other streams of a read end in the same turn.
    await new Promise<void>((resolve) => afterThisTurn(resolve))
    this.#next = undefined
    const due = [...this.#due]
    this.#due.clear()
    for (const leases of inRequests(due, ({ report }) => JSON.stringify(report).length)) await this.#send(leases)
  }

  async #send(leases: Lease[]): Promise<void> {
    const sentAt = performance.now()
    const reports = leases.map((lease) => ({ ...lease.report }))
    const watchdog = new Watchdog(undefined)
    try {
      const lost = new Set(await watchdog.limit(this.#subscription.leaseMs, this.#subscription.report(reports, watchdog.signal)))
      for (const [index, lease] of leases.entries()) {
        if (lost.has(lease.taken.path)) lease.lose()
        lease.validUntil = sentAt + this.#subscription.leaseMs
        lease.reportedOffset = reports[index]?.offset ?? lease.reportedOffset
      }
    } catch (error) {
      this.#onError(error)
      if (!watchdog.hasFired && !isTransient(error)) for (const lease of leases) lease.lose()
    }
  }
}

/** A handler may throw anything. */
function describe(error: unknown): string {
  try {
    return typeof error === "object" && !(error instanceof Error) ? JSON.stringify(error) : String(error)
  } catch {
    return "an error without a description"
  }
}
