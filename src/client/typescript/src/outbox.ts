// Appends in batches, each exactly once.
import { Template, type Item, type Result } from "./bulk.ts"
import type { Connection } from "./connection.ts"
import type { Job, Source } from "./delivery.ts"
import { closedError, hasType } from "./errors.ts"
import { IdleWatch } from "./idle.ts"
import { Encoder, formatOf, join, type Encoded, type Format } from "./messages.ts"
import { Detour } from "./nodes.ts"
import { infoOf, positionOf, requireHead, type StreamInfo } from "./read.ts"
import type { Sender } from "./sender.ts"
import { calculatedEnd, put, randomId, type CreateOptions, type Position } from "./write.ts"

/** A batch ends at this size, in bytes or characters. A larger message is sent alone. */
const BATCH_SIZE = 256 * 1024
/** `ready` waits while this much is queued. */
const FULL_QUEUE_SIZE = 4 * BATCH_SIZE

export interface WriterOptions {
  /** Creates the stream with these options, unless it exists. */
  create?: CreateOptions
  /** Fails with `incarnation-mismatch` if the stream was replaced. */
  incarnation?: string
  /** Fails with `offset-mismatch` unless the stream ends there when the first batch arrives. */
  expectedOffset?: string
}

/** What a writer begins with. */
interface Opening {
  name: string
  stream: StreamInfo
  expectedOffset: string | undefined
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

export async function openWriter<T>(
  connection: Connection,
  sender: Sender,
  name: string,
  { create, incarnation, expectedOffset }: WriterOptions,
): Promise<Writer<T>> {
  const began = performance.now()
  // A stream that is new cannot be the given incarnation.
  const created = create && incarnation === undefined ? await put(connection, name, create) : undefined
  const isNew = created?.status === 201
  const stream = isNew ? infoOf(created.headers) : await requireHead(connection, name, { incarnation, signal: create?.signal })
  if (stream.closed) throw closedError(name, stream.abandoned)
  return new Writer(sender, { name, stream, expectedOffset, createdAt: isNew ? began : undefined })
}

/**
 * Stores messages in order and exactly once, whichever nodes fail. After an error that retries do not cure it stores nothing
 * more, so the stream has no gap. End it with `close` or `release`.
 */
export class Writer<T = unknown> {
  readonly #sender: Sender
  readonly #name: string
  readonly #stream: StreamInfo
  readonly #format: Format
  readonly #encoder: Encoder
  readonly #template: Template
  readonly #source: Source
  readonly #idle: IdleWatch
  readonly #failure = new AbortController()
  readonly #expectedOffset: string | undefined
  #offset: string
  #sequence = 0
  #queue: Encoded[] = []
  #queuedSize = 0
  #steps = 0
  #stepsDone = 0
  #waiters: Waiter[] = []
  #end: "close" | "release" | undefined
  /** Set from the first message of a batch until that is stored. */
  #job: Job | undefined
  /** Set once the job is sent, so that every attempt has the same bytes. */
  #batch: Batch | undefined

  /** @internal */
  constructor(sender: Sender, { name, stream, expectedOffset, createdAt }: Opening) {
    this.#sender = sender
    this.#name = name
    this.#stream = stream
    this.#format = formatOf(stream.contentType)
    this.#encoder = new Encoder(this.#format)
    this.#offset = stream.offset
    this.#expectedOffset = expectedOffset
    this.#template = new Template("POST", name, {
      "content-type": stream.contentType,
      "stream-incarnation": stream.incarnation,
      "producer-id": randomId(),
      "producer-epoch": 0,
    })
    const detour = new Detour()
    this.#idle = new IdleWatch(sender, name, stream, {
      detour,
      isIdle: () => !this.#job && !this.#end && !this.#failure.signal.aborted,
      isAboutToSend: () => this.#job !== undefined && !this.#batch,
      hurry: () => this.#job && sender.hurry(this.#job),
      fail: (error) => this.#fail(error),
    })
    this.#source = {
      timeoutMs: this.#idle.timeoutMs,
      detour,
      isBackground: false,
      isCheck: false,
      item: () => (this.#failure.signal.aborted ? undefined : (this.#batch ??= this.#cutBatch())),
      onSuccess: (result) => this.#batch && this.#acknowledge(this.#batch, result),
      onFailure: (error) => this.#fail(error),
    }
    this.#idle.start(createdAt)
  }

  /** Aborts when the writer fails, as when somebody else closes or deletes the stream. Its reason is the error. */
  get signal(): AbortSignal {
    this.#idle.checkForClose()
    return this.#failure.signal
  }

  /** The stream's tail when the last batch was acknowledged. */
  get position(): Position {
    return { offset: this.#offset, incarnation: this.#stream.incarnation }
  }

  /** Queues a message. Throws if the writer has failed. A fast source should await `ready` before each. */
  append(message: T): void {
    this.#failure.signal.throwIfAborted()
    if (this.#end) throw new TypeError(`the writer of ${this.#name} has ended`)
    this.#enqueue(this.#encoder.encode(message))
  }

  /** Resolves when less than about 1 MiB is queued, which is usually at once. Rejects if the writer has failed. */
  ready(): Promise<void> {
    return this.#waitUntil(() => this.#queuedSize < FULL_QUEUE_SIZE)
  }

  /** Sends without delay, and resolves when all messages so far are stored. Rejects if the writer has failed. */
  flush(): Promise<void> {
    const steps = this.#steps
    return this.#waitUntil(() => this.#stepsDone >= steps)
  }

  /** Flushes, and closes the stream with the last batch. */
  async close(): Promise<void> {
    if (this.#end === "release") throw new TypeError(`the writer of ${this.#name} was released`)
    this.#enqueue(this.#encoder.finish())
    if (!this.#end) this.#steps++
    this.#end = "close"
    await this.flush()
    this.#idle.stop()
  }

  /** Flushes, and leaves the stream open. Its writer timeout then runs out, unless another writer takes over. */
  async release(): Promise<void> {
    this.#enqueue(this.#encoder.finish())
    this.#end ??= "release"
    await this.flush()
    this.#idle.stop()
  }

  #enqueue(encoded: Encoded): void {
    if (encoded.length === 0) return
    this.#queue.push(encoded)
    this.#queuedSize += encoded.length
    this.#steps++
    this.#schedule()
  }

  async #waitUntil(isDone: () => boolean): Promise<void> {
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

  #acknowledge({ template, body, steps, cutAt }: Batch, { status, headers }: Result): void {
    // `Headers` are slow to build, so `positionOf` only gets to report a missing offset.
    const tail = headers?.["stream-next-offset"] ?? positionOf(new Headers(headers)).offset
    this.#offset = calculatedEnd(status, body, template.headers["stream-expected-offset"]) ?? tail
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
    this.#failure.abort(error)
    for (const { reject } of this.#waiters.splice(0)) reject(error)
  }
}
