// The queue of one writer, which it stores in batches, each exactly once.
import { Template, type Item, type Result } from "./bulk.ts"
import type { Caller } from "./caller.ts"
import type { Job, Source } from "./delivery.ts"
import { closedError, hasType, isMissing, isTransient } from "./errors.ts"
import { IdleWatch } from "./idle.ts"
import { Encoder, formatOf, join, type Encoded, type Format } from "./messages.ts"
import { Detour } from "./nodes.ts"
import { producerHeaders, producerOf, requireUnusedEpoch, type Producer } from "./producer.ts"
import { positionOf, type StreamInfo } from "./read.ts"
import type { Sender } from "./sender.ts"
import { warnOnce } from "./warn.ts"
import { bodyOf, post, type Position } from "./write.ts"
import type { WriterOptions } from "./writer.ts"

/** A batch ends at this size, in bytes or characters. A larger message is sent alone. */
const BATCH_SIZE = 256 * 1024
/** `ready` waits while this much is queued. */
const FULL_QUEUE_SIZE = 4 * BATCH_SIZE

const LEFT_OPEN = "a writer has ended without closing its stream, whose readers keep waiting. Create the stream with writerTimeoutSeconds."

/** What a writer begins with. */
export interface Opening {
  name: string
  stream: StreamInfo
  /** Absent if the stream existed before. */
  createdAt: number | undefined
}

interface Batch extends Item {
  /** How many steps it has: messages, and the close. */
  steps: number
  cutAt: number
}

interface Waiter {
  isDone: () => boolean
  resolve: () => void
  reject: (error: unknown) => void
}

/** See `Writer`. The sender refers only to this, so that a writer that is forgotten can be collected. */
export class Outbox {
  readonly #caller: Caller
  readonly #sender: Sender
  readonly #name: string
  readonly #stream: StreamInfo
  readonly #format: Format
  readonly #encoder: Encoder
  readonly #producer: Producer
  readonly #isFenced: boolean
  readonly #template: Template
  readonly #source: Source
  readonly #idle: IdleWatch
  readonly #failure = new AbortController()
  readonly #expectedOffset: string | undefined
  readonly #errorMessage: unknown
  readonly #onEnd: () => void
  #offset: string
  #sequence = 0
  #queue: Encoded[] = []
  #queuedSize = 0
  #steps = 0
  #stepsDone = 0
  #waiters: Waiter[] = []
  #end: "close" | "release" | undefined
  #isAborted = false
  /** Set from the first message of a batch until that is stored. */
  #job: Job | undefined
  /** Set once the job is sent, so that every attempt has the same bytes. */
  #batch: Batch | undefined
  /** The request that stores the error message of a writer that has failed. Calls reject only after it, as their caller may exit. */
  #farewell: Promise<void> | undefined

  /** `onEnd` is called when it has nothing more to send. */
  constructor(caller: Caller, sender: Sender, { name, stream, createdAt }: Opening, producer: Producer, options: WriterOptions, onEnd: () => void) {
    this.#caller = caller
    this.#sender = sender
    this.#name = name
    this.#stream = stream
    this.#producer = producer
    this.#isFenced = Boolean(options.fence)
    this.#format = formatOf(stream.contentType)
    this.#encoder = new Encoder(this.#format)
    this.#offset = stream.offset
    this.#expectedOffset = options.expectedOffset
    this.#errorMessage = options.errorMessage
    this.#onEnd = onEnd
    // A message that does not suit the stream would otherwise show only after the first error.
    if (this.#errorMessage !== undefined) new Encoder(this.#format).encode(this.#errorMessage)
    this.#template = new Template("POST", name, {
      "content-type": stream.contentType,
      "stream-incarnation": stream.incarnation,
      ...producerHeaders(producer),
    })
    const detour = new Detour()
    this.#idle = new IdleWatch(sender, name, stream, {
      caller,
      detour,
      isIdle: () => !this.#job && !this.#end && !this.#failure.signal.aborted,
      isAboutToSend: () => this.#job !== undefined && !this.#batch,
      hurry: () => this.#job && sender.hurry(this.#job),
      fail: (error) => this.#fail(error),
    })
    this.#source = {
      timeoutMs: this.#idle.timeoutMs,
      caller,
      detour,
      isBackground: false,
      isCheck: false,
      item: () => (this.#failure.signal.aborted ? undefined : (this.#batch ??= this.#cutBatch())),
      onSuccess: (result) => this.#batch && this.#acknowledge(this.#batch, result),
      onFailure: (error) => this.#fail(error),
    }
    this.#idle.start(createdAt)
  }

  get signal(): AbortSignal {
    this.#idle.checkForClose()
    return this.#failure.signal
  }

  get hasWriterTimeout(): boolean {
    return this.#stream.writerTimeoutSeconds !== undefined
  }

  get isFull(): boolean {
    return this.#queuedSize >= FULL_QUEUE_SIZE
  }

  get position(): Position {
    return { offset: this.#offset, incarnation: this.#stream.incarnation }
  }

  append(message: unknown): void {
    this.#checkOpen()
    this.#enqueue(this.#encoder.encode(message))
  }

  appendEncoded(json: string): void {
    this.#checkOpen()
    this.#enqueue(json)
  }

  ready(): Promise<void> {
    return this.#waitUntil(() => !this.isFull)
  }

  flush(): Promise<void> {
    const steps = this.#steps
    return this.#waitUntil(() => this.#stepsDone >= steps)
  }

  async close(): Promise<void> {
    this.#checkNotAborted()
    if (this.#end === "release") throw new TypeError(`the writer of ${this.#name} was released`)
    this.#enqueue(this.#encoder.finish())
    if (!this.#end) this.#steps++
    this.#end = "close"
    await this.flush()
    this.#stop()
  }

  async release(): Promise<void> {
    this.#enqueue(this.#encoder.finish())
    this.#end ??= "release"
    await this.flush()
    this.#stop()
  }

  /** Closes the stream, unless the application has ended the writer. */
  async finish(): Promise<void> {
    this.#checkNotAborted()
    await (this.#end === "release" ? this.flush() : this.close())
  }

  /** Ends a writer that the application has not ended. Without a last message, readers would take a closed stream for a complete one. */
  async abort(): Promise<void> {
    if (this.#end || this.#failure.signal.aborted) return this.flush()
    const ended = this.#endAfterError()
    this.#isAborted = true
    await ended
  }

  /** A close that follows `abort` must not pass for a success. */
  #checkNotAborted(): void {
    if (this.#isAborted) throw new TypeError(`the writer of ${this.#name} was ended by disconnect`)
  }

  #endAfterError(): Promise<void> {
    if (this.#errorMessage !== undefined) {
      this.append(this.#errorMessage)
      return this.close()
    }
    this.#warnIfLeftOpen()
    return this.release()
  }

  #warnIfLeftOpen(): void {
    if (!this.hasWriterTimeout) warnOnce(LEFT_OPEN)
  }

  #checkOpen(): void {
    this.#failure.signal.throwIfAborted()
    if (this.#end) throw new TypeError(`the writer of ${this.#name} has ended`)
  }

  #enqueue(encoded: Encoded): void {
    if (encoded.length === 0) return
    this.#queue.push(encoded)
    this.#queuedSize += encoded.length
    this.#steps++
    this.#schedule()
  }

  async #waitUntil(isDone: () => boolean): Promise<void> {
    if (this.#failure.signal.aborted) await this.#farewell
    this.#failure.signal.throwIfAborted()
    if (isDone()) return
    await new Promise<void>((resolve, reject) => {
      this.#waiters.push({ isDone, resolve, reject })
      this.#schedule()
    })
  }

  #schedule(): void {
    this.#job ??= this.#sender.add(this.#source)
    if (this.#waiters.length > 0 || this.#queuedSize >= BATCH_SIZE) this.#sender.hurry(this.#job)
  }

  #cutBatch(): Batch {
    const messages = this.#takeMessages()
    const closes = this.#end === "close" && this.#queue.length === 0
    const expectedOffset = this.#sequence === 0 ? this.#expectedOffset : undefined
    let template = this.#template
    if (closes || expectedOffset !== undefined) {
      const headers = { ...template.headers, "stream-expected-offset": expectedOffset, "stream-closed": closes }
      template = new Template("POST", this.#name, headers)
    }
    const body = join(this.#format, messages)
    return { template, sequence: this.#sequence, body, steps: messages.length + Number(closes), cutAt: performance.now() }
  }

  #takeMessages(): Encoded[] {
    let count = 0
    let size = 0
    for (const { length } of this.#queue) {
      if (count > 0 && size + length > BATCH_SIZE) break
      count++
      size += length
    }
    this.#queuedSize -= size
    return this.#queue.splice(0, count)
  }

  #acknowledge({ steps, cutAt, body }: Batch, { status, headers }: Result): void {
    if (this.#sequence === 0) requireUnusedEpoch(this.#producer, this.#name, body !== undefined, status, new Headers(headers))
    // `Headers` are slow to build, so `positionOf` only gets to report a missing offset.
    const tail = headers?.["stream-next-offset"] ?? positionOf(new Headers(headers)).offset
    this.#offset = headers?.["weir-end-offset"] ?? tail
    this.#job = undefined
    this.#batch = undefined
    this.#sequence++
    this.#stepsDone += steps
    this.#idle.renew(cutAt)
    if (this.#waiters.length > 0) this.#wakeWaiters()
    if (this.#stepsDone < this.#steps) this.#schedule()
  }

  #wakeWaiters(): void {
    for (const waiter of this.#waiters.splice(0)) {
      if (waiter.isDone()) waiter.resolve()
      else this.#waiters.push(waiter)
    }
  }

  #fail(cause: unknown): void {
    if (this.#failure.signal.aborted) return
    this.#idle.stop()
    const isAbandoned = hasType(cause, "stream-closed") && cause.headers.has("weir-abandoned")
    const error = isAbandoned ? closedError(this.#name, true, cause) : cause
    this.#queue = []
    this.#batch = undefined
    this.#farewell = this.#closeAfter(error).then(() => {
      this.#onEnd()
      for (const { reject } of this.#waiters.splice(0)) reject(error)
    })
    this.#failure.abort(error)
  }

  /** Tells the readers if Weir has refused a batch for what it is, for example for its size. */
  async #closeAfter(error: unknown): Promise<void> {
    if (this.#errorMessage === undefined || this.#end === "release" || isTransient(error) || hasLostStream(error)) return
    const { contentType, incarnation } = this.#stream
    const expectedOffset = this.#sequence === 0 ? this.#expectedOffset : undefined
    const options = { contentType, incarnation, expectedOffset, close: true }
    // A fence applies to this write too, so it then takes the place of the refused batch.
    const producer = this.#isFenced ? producerHeaders(this.#producer, this.#sequence) : producerHeaders(await producerOf({}), 0)
    const response = await post(this.#caller, this.#name, bodyOf(contentType, [this.#errorMessage]), options, producer).catch(() => undefined)
    // The first error is the one to report.
    if (!response?.headers.has("stream-closed")) this.#warnIfLeftOpen()
  }

  #stop(): void {
    this.#idle.stop()
    this.#onEnd()
  }
}

/** Whether the stream has ended, or belongs to another writer. */
function hasLostStream(error: unknown): boolean {
  return isMissing(error) || hasType(error, "stream-closed", "incarnation-mismatch", "offset-mismatch", "producer-fenced")
}
