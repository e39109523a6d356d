// Keeps the stream of a writer open while that stores nothing, and notices when somebody else closes it.
import { Template, type Result } from "./bulk.ts"
import type { Caller } from "./caller.ts"
import { closedError, isTransient } from "./errors.ts"
import type { Detour } from "./nodes.ts"
import type { StreamInfo } from "./read.ts"
import { TICK_MS, type OnTick, type Sender } from "./sender.ts"

/** An idle writer sends so many keep-alives per writer timeout, which leaves time for a failover. */
const KEEP_ALIVES_PER_TIMEOUT = 4
/** While it gets no response, it sends so many instead. Behind a proxy, each has another chance to miss a frozen node. */
const OVERDUE_KEEP_ALIVES_PER_TIMEOUT = 16
const TICKS_PER_CLOSE_CHECK = 2
const MIN_TIMEOUT_MS = 1000

interface WatchedWriter {
  caller: Caller
  detour: Detour
  /** Whether it has no batch to send, and has neither ended nor failed. */
  isIdle(): boolean
  /** Whether it has a batch that has not left yet. */
  isAboutToSend(): boolean
  /** Sends its batch with the next round, which counts as a keep-alive. */
  hurry(): void
  fail(error: unknown): void
}

/** How long a writer that sends keep-alives may be silent. They renew a TTL too, which may be the shorter. */
function silenceSeconds({ writerTimeoutSeconds, ttlSeconds = Infinity }: StreamInfo): number {
  return writerTimeoutSeconds === undefined ? Infinity : Math.min(writerTimeoutSeconds, ttlSeconds)
}

export class IdleWatch {
  /** Leaves a silent node in time for a short writer timeout. */
  readonly timeoutMs: number
  readonly #sender: Sender
  readonly #writer: WatchedWriter
  readonly #keepAliveMs: number
  readonly #overdueMs: number
  readonly #ticksPerCloseCheck: number
  readonly #keepAlive: Template
  readonly #closeCheck: Template
  #renewedAt = -Infinity
  #checksForClose = false
  #isStopped = false
  /** When each got its latest job. Each has its own, so that a check that is slow or repeated does not delay a keep-alive. */
  readonly #underWay = new Map<Template, number>()

  constructor(sender: Sender, name: string, stream: StreamInfo, writer: WatchedWriter) {
    const headers = { "stream-incarnation": stream.incarnation }
    this.#sender = sender
    this.#writer = writer
    this.#keepAliveMs = (silenceSeconds(stream) * 1000) / KEEP_ALIVES_PER_TIMEOUT
    this.#overdueMs = Math.max((silenceSeconds(stream) * 1000) / OVERDUE_KEEP_ALIVES_PER_TIMEOUT, MIN_TIMEOUT_MS)
    this.#ticksPerCloseCheck = Math.max(TICKS_PER_CLOSE_CHECK, Math.ceil(sender.checkIntervalMs / TICK_MS))
    this.#keepAlive = new Template("POST", name, { ...headers, "weir-keep-alive": true })
    this.#closeCheck = new Template("HEAD", name, headers)
    this.timeoutMs = Math.max(this.#keepAliveMs, MIN_TIMEOUT_MS)
  }

  /** Begins the keep-alives. Unless the writer has created the stream, most of the writer timeout may have passed already. */
  start(createdAt: number | undefined): void {
    if (this.#keepAliveMs === Infinity) return
    this.#sender.watch(this.#onTick)
    if (createdAt === undefined) this.#addJob(this.#keepAlive)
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

  #isNeeded(template: Template, now: number): boolean {
    if (template === this.#closeCheck) return this.#writer.isIdle()
    // A batch that has left is no substitute, as its upload may take longer than the writer timeout.
    return !this.#isStopped && !this.#writer.isAboutToSend() && this.#isKeepAliveDue(now)
  }

  #onSuccess(template: Template, sentAt: number, { headers = {} }: Result): void {
    this.#underWay.delete(template)
    if (template === this.#keepAlive) this.renew(sentAt)
    if ("stream-closed" in headers) this.#onFailure(template, closedError(template.stream, "weir-abandoned" in headers))
  }

  #onFailure(template: Template, error: unknown): void {
    this.#underWay.delete(template)
    // A batch that is under way finds out for itself, and the close may be this writer's own.
    if (!isTransient(error) && this.#writer.isIdle()) this.#writer.fail(error)
  }

  readonly #onTick: OnTick = (now, tick) => {
    if (this.#isKeepAliveDue(now)) {
      this.#writer.hurry()
      this.#addJob(this.#keepAlive)
    } else if (this.#checksForClose && tick % this.#ticksPerCloseCheck === 0 && now - this.#renewedAt >= TICK_MS) {
      this.#addJob(this.#closeCheck)
    }
  }

  /** Whether the next tick would be too late. */
  #isKeepAliveDue(now: number): boolean {
    return now + TICK_MS - this.#renewedAt > this.#keepAliveMs
  }

  #awaitsJob(template: Template, now: number): boolean {
    const addedAt = this.#underWay.get(template)
    return addedAt !== undefined && (template === this.#closeCheck || now - addedAt < this.#overdueMs)
  }

  #addJob(template: Template): void {
    const addedAt = performance.now()
    if (this.#awaitsJob(template, addedAt) || !this.#isNeeded(template, addedAt)) return
    this.#underWay.set(template, addedAt)
    let sentAt = -Infinity
    const job = this.#sender.add({
      timeoutMs: this.timeoutMs,
      caller: this.#writer.caller,
      detour: this.#writer.detour,
      isBackground: true,
      isCheck: template === this.#closeCheck,
      item: () => {
        // A job that has been replaced may still succeed, but is not repeated.
        if (this.#underWay.get(template) !== addedAt) return undefined
        sentAt = performance.now()
        if (this.#isNeeded(template, sentAt)) return { template }
        this.#underWay.delete(template)
        return undefined
      },
      onSuccess: (result) => this.#onSuccess(template, sentAt, result),
      onFailure: (error) => this.#onFailure(template, error),
    })
    this.#sender.hurry(job)
  }
}
