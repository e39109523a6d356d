// Keeps the stream of an idle writer open, and notices when somebody else closes it.
import { Template, type Item, type Result } from "./bulk.ts"
import type { Source } from "./delivery.ts"
import { closedError, isTransient } from "./errors.ts"
import type { StreamInfo } from "./read.ts"
import { TICK_MS, type OnTick, type Sender } from "./sender.ts"

/** An idle writer sends so many keep-alives per writer timeout, which leaves time for a failover. */
const KEEP_ALIVES_PER_TIMEOUT = 4
const TICKS_PER_CLOSE_CHECK = 2
const MIN_TIMEOUT_MS = 1000

interface WatchedWriter {
  /** Whether it has no batch to send, and has neither ended nor failed. */
  isIdle(): boolean
  /** Sends its batch at once, which counts as a keep-alive. */
  hurry(): void
  fail(error: unknown): void
}

export class IdleWatch implements Source {
  readonly isBackground = true
  /** Leaves a silent node in time for a short writer timeout. */
  readonly timeoutMs: number
  readonly #sender: Sender
  readonly #writer: WatchedWriter
  readonly #keepAliveMs: number
  readonly #keepAlive: Template
  readonly #closeCheck: Template
  #renewedAt = -Infinity
  #checksForClose = false
  #isStopped = false
  #hasJob = false
  /** When the job's last attempt began, if that is a keep-alive. */
  #keepAliveSentAt: number | undefined

  constructor(sender: Sender, name: string, stream: StreamInfo, writer: WatchedWriter) {
    const headers = { "stream-incarnation": stream.incarnation }
    this.#sender = sender
    this.#writer = writer
    this.#keepAliveMs = ((stream.writerTimeoutSeconds ?? Infinity) * 1000) / KEEP_ALIVES_PER_TIMEOUT
    this.#keepAlive = new Template("POST", name, { ...headers, "weir-keep-alive": true })
    this.#closeCheck = new Template("HEAD", name, headers)
    this.timeoutMs = Math.max(this.#keepAliveMs, MIN_TIMEOUT_MS)
  }

  /** Begins the keep-alives. Unless the writer has created the stream, most of the writer timeout may have passed already. */
  start(createdAt: number | undefined): void {
    if (this.#keepAliveMs === Infinity) return
    this.#sender.watch(this.#onTick)
    if (createdAt === undefined) this.#addJob()
    else this.renew(createdAt)
  }

  checkForClose(): void {
    this.#checksForClose = true
    if (!this.#isStopped) this.#sender.watch(this.#onTick)
  }

  stop(): void {
    this.#isStopped = true
    this.#sender.unwatch(this.#onTick)
  }

  /** Notes the success of a write that was sent at this time. */
  renew(sentAt: number): void {
    this.#renewedAt = Math.max(this.#renewedAt, sentAt)
  }

  item(): Item | undefined {
    this.#hasJob = this.#writer.isIdle()
    if (!this.#hasJob) return undefined
    const now = performance.now()
    const isDue = this.#isKeepAliveDue(now)
    this.#keepAliveSentAt = isDue ? now : undefined
    this.#hasJob = isDue || this.#checksForClose
    return this.#hasJob ? { template: isDue ? this.#keepAlive : this.#closeCheck } : undefined
  }

  onSuccess({ headers = {} }: Result): void {
    this.#hasJob = false
    if (this.#keepAliveSentAt !== undefined) this.renew(this.#keepAliveSentAt)
    if ("stream-closed" in headers) this.onFailure(closedError(this.#closeCheck.stream, "weir-abandoned" in headers))
  }

  onFailure(error: unknown): void {
    this.#hasJob = false
    // A batch that has begun meanwhile finds out for itself, and the close may be this writer's own.
    if (!isTransient(error) && this.#writer.isIdle()) this.#writer.fail(error)
  }

  readonly #onTick: OnTick = (now, tick) => {
    if (this.#isKeepAliveDue(now)) {
      this.#writer.hurry()
      this.#addJob()
    } else if (this.#checksForClose && tick % TICKS_PER_CLOSE_CHECK === 0 && now - this.#renewedAt >= TICK_MS) {
      this.#addJob()
    }
  }

  /** Whether the next tick would be too late. */
  #isKeepAliveDue(now: number): boolean {
    return now + TICK_MS - this.#renewedAt > this.#keepAliveMs
  }

  #addJob(): void {
    if (this.#hasJob || !this.#writer.isIdle()) return
    this.#hasJob = true
    this.#sender.hurry(this.#sender.add(this))
  }
}
