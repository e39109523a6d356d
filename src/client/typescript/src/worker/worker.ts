// Takes streams, gives each a turn, and gives it back.
import { MAX_ITEMS } from "../bulk.ts"
import { hasType, isMissing, isTransient } from "../errors.ts"
import { afterThisTurn } from "../runtime.ts"
import { backoffMs, sleep } from "../time.ts"
import { Leases, type Lease } from "./leases.ts"
import type { Handler, WorkerOptions } from "./options.ts"
import { Places } from "./places.ts"
import { readAll, type Messages } from "./reads.ts"
import type { Subscription } from "./subscription.ts"
import { Turn, type Crew } from "./turn.ts"

const DEFAULT_CONCURRENCY = 32
/** The longest wait of a take. A stop waits for its response, as an aborted take could lease streams to nobody. */
const WAIT_MS = 1000
/** The wait of a worker that ends by itself. */
const SHORT_WAIT_MS = 250
/** After a stop, a take or a read gets this long. */
const STOP_GRACE_MS = 5000
/** A stream that cannot be read just now goes back after this pause. */
const UNREADABLE_PAUSE_MS = 500
/** Timers and responses get a turn this often, also if the handler never waits. */
const BLOCKING_MS = 50

/** When a worker ends by itself: never, when no stream is ready for it, or when all messages are handled. */
export type Until = "stopped" | "none-ready" | "idle"

export class Worker implements Crew {
  readonly name: string
  readonly handler: Handler<never>
  readonly options: WorkerOptions
  readonly leases: Leases
  readonly places: Places
  /** Settles when it has given all streams back. */
  readonly ended: Promise<void>
  isStopping = false
  readonly #subscription: Subscription
  readonly #requests = new AbortController()
  /** The streams that are not yet handled and reported. */
  readonly #tasks = new Set<Promise<void>>()
  /** The latest of them for each path. */
  readonly #latest = new Map<string, { lease: Lease; task: Promise<void> }>()
  /** How many of them are not yet handled. */
  #unfinished = 0
  #wake = () => {}
  #graceTimer: ReturnType<typeof setTimeout> | undefined
  #pausedAt = performance.now()
  #unreadableLoggedAt = -Infinity

  /** It begins at once. */
  constructor(subscription: Subscription, handler: Handler<never>, options: WorkerOptions, until: Until) {
    this.name = subscription.name
    this.handler = handler
    this.options = options
    this.leases = new Leases(subscription, (error) => this.#logError(error))
    this.places = new Places(options.concurrency ?? DEFAULT_CONCURRENCY)
    this.#subscription = subscription
    this.ended = this.#run(until)
  }

  /** Lets the running handlers finish, and begins no others. */
  stop(): void {
    if (this.isStopping) return
    this.isStopping = true
    this.#graceTimer = setTimeout(() => this.#requests.abort(), STOP_GRACE_MS)
    this.places.dismissWaiting()
    this.#wake()
  }

  pause(): Promise<void> | undefined {
    if (performance.now() < this.#pausedAt + BLOCKING_MS) return undefined
    return new Promise<void>((resolve) => afterThisTurn(resolve)).then(() => void (this.#pausedAt = performance.now()))
  }

  async #run(until: Until): Promise<void> {
    try {
      await this.#takeStreams(until)
    } finally {
      this.stop()
      await Promise.all(this.#tasks)
      clearTimeout(this.#graceTimer)
      this.leases.close()
    }
  }

  async #takeStreams(until: Until): Promise<void> {
    const subscription = this.#subscription
    // Most of a lease must be left after the wait.
    const longestWaitMs = Math.floor(Math.min(until === "stopped" ? WAIT_MS : SHORT_WAIT_MS, subscription.leaseMs / 4))
    let waits = false
    for (let failures = 0; !this.isStopping; ) {
      // If reports are what is slow, more streams would only wait for them, until their leases end.
      if (this.#unfinished >= this.places.count || this.#tasks.size - this.#unfinished > MAX_ITEMS) {
        await new Promise<void>((resolve) => (this.#wake = resolve))
        continue
      }
      try {
        if (!subscription.exists) await subscription.create(this.#requests.signal)
        // Only a take that does not wait sees every append, so a worker that ends by itself alternates.
        const isLastLook = !waits && this.#tasks.size === 0
        const { count, idle } = await this.#take(waits ? longestWaitMs : 0)
        if (count === 0 && isLastLook && (until === "none-ready" || (until === "idle" && idle))) return
        waits = until === "stopped" || (count === 0 && !waits)
        failures = 0
      } catch (error) {
        if (this.isStopping) return
        // Somebody has deleted the subscription, so that all messages are handled again.
        if (hasType(error, "subscription-not-found")) subscription.exists = false
        else if (isTransient(error)) this.#logError(error)
        else throw error
        await sleep(backoffMs(++failures))
      }
    }
  }

  async #take(waitMs: number): Promise<{ count: number; idle: boolean }> {
    const { signal } = this.#requests
    const sentAt = performance.now()
    const { streams, fence, idle } = await this.#subscription.take(this.places.nextTake(this.#unfinished), waitMs, signal)
    const reads = this.isStopping ? [] : readAll(this.#subscription, streams, signal)
    for (const [index, taken] of streams.entries()) {
      this.#unfinished++
      const lease = this.leases.add(taken, sentAt)
      // After an outage, or a delete of the subscription, a stream can come back while its handler still runs here.
      const earlier = this.#latest.get(taken.path)
      earlier?.lease.lose()
      const task = this.#process(lease, reads[index], fence, earlier?.task).then(() => {
        this.#tasks.delete(task)
        if (this.#latest.get(taken.path)?.task === task) this.#latest.delete(taken.path)
        this.#wake()
      })
      this.#latest.set(taken.path, { lease, task })
      this.#tasks.add(task)
    }
    return { count: streams.length, idle }
  }

  /** Never rejects. */
  async #process(lease: Lease, read: Promise<Messages> | undefined, fence: string, earlier?: Promise<void>): Promise<void> {
    const stream = this.#subscription.nameOf(lease.taken)
    // Both are awaited together, or a read that fails first would be an unhandled rejection.
    await Promise.allSettled([read, earlier])
    try {
      const messages = await read?.catch((error) => this.#afterFailedRead(error, stream))
      if (messages && !this.isStopping) await this.places.occupy(() => new Turn(this, lease, stream, fence).run(messages))
    } catch (error) {
      if (!lease.isLost) {
        lease.fail(error)
        this.#logError(error, stream)
      }
    }
    this.#unfinished--
    this.#wake()
    await this.leases.end(lease, this.#unfinished >= this.places.count && !this.isStopping)
  }

  /** Throws if the failure is the stream's own. Otherwise Weir looks at the stream when it comes back, and the next take says more. */
  async #afterFailedRead(error: unknown, stream: string): Promise<undefined> {
    if (this.isStopping) return
    const hasChanged = isMissing(error) || hasType(error, "incarnation-mismatch", "offset-gone", "offset-trimmed")
    if (!hasChanged && !isTransient(error)) throw error
    // An outage fails many reads at once.
    if (!hasChanged && performance.now() > this.#unreadableLoggedAt + UNREADABLE_PAUSE_MS) {
      this.#unreadableLoggedAt = performance.now()
      this.#logError(error, stream)
    }
    await sleep(UNREADABLE_PAUSE_MS)
  }

  /** Never throws, whatever `onError` does. */
  #logError(error: unknown, stream?: string): void {
    const log = (error: unknown) => console.error(`weir-client: the worker ${this.name} has failed${stream ? ` at ${stream}` : ""}, and will try again:`, error)
    const report = async () => (this.options.onError ? this.options.onError(error, stream) : log(error))
    report().catch(log)
  }
}
