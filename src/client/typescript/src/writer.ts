// Appends in batches, each exactly once.
import type { Connection } from "./connection.ts"
import { isTransient, WeirError } from "./errors.ts"
import { encode, formatOf, join, type Encoded, type Format } from "./messages.ts"
import { defined, streamPath, type Query } from "./names.ts"
import { infoOf, requireHead, type StreamInfo } from "./read.ts"
import { positionAfter, put, randomId, type CreateOptions, type Position } from "./write.ts"

/** A batch ends at this size, in bytes or characters. A larger message is sent alone. */
const BATCH_SIZE = 256 * 1024
/** The shortest time between two batches of a writer, unless somebody waits for them. */
const BATCH_INTERVAL_MS = 20
/** The same for all writers of a client. A request takes far more CPU than a message, so many writers send larger batches. */
const CLIENT_INTERVAL_MS = 1
const MAX_DELAY_MS = 400
/** How often an idle writer checks whether the stream was closed, once its signal is in use. */
const CLOSE_CHECK_MS = 400
/** An idle writer sends so many keep-alives per writer timeout, which leaves time for a failover. */
const KEEP_ALIVES_PER_TIMEOUT = 4
const MIN_TIMEOUT_MS = 1000
const MAX_IDLE_MS = 3_600_000

export interface WriterOptions {
  /** Creates the stream with these options, unless it exists. */
  create?: CreateOptions
  /** Fails with `incarnation-mismatch` if the stream was replaced. */
  incarnation?: string
  /** Fails with `offset-mismatch` unless the stream ends there when the first batch arrives. */
  expectedOffset?: string
}

/** Spreads the batches of a client's writers over time. */
export class Pacer {
  #next = 0

  /** Reserves a turn. Returns its time. */
  reserve(now: number): number {
    const at = Math.min(Math.max(this.#next, now), now + MAX_DELAY_MS)
    this.#next = at + CLIENT_INTERVAL_MS
    return at
  }
}

interface Waiter {
  /** How many steps must be done: messages, and the close. */
  steps: number
  resolve: () => void
  reject: (error: unknown) => void
}

export async function openWriter<T>(
  connection: Connection,
  pacer: Pacer,
  name: string,
  { create, incarnation, expectedOffset }: WriterOptions,
): Promise<Writer<T>> {
  // A stream that is new cannot be the given incarnation.
  const created = create && incarnation === undefined ? await put(connection, name, create) : undefined
  const isNew = created?.status === 201
  const stream = isNew ? infoOf(created.headers) : await requireHead(connection, name, { incarnation, signal: create?.signal })
  if (stream.closed) throw closedError(name)
  return new Writer(connection, pacer, name, stream, expectedOffset)
}

function closedError(name: string): WeirError {
  return new WeirError("stream-closed", `the stream ${name} is closed`, { status: 409 })
}

/**
 * Stores messages in order and exactly once, whichever nodes fail. After an error that retries do not cure it stores nothing
 * more, so the stream has no gap. End it with `close` or `release`.
 */
export class Writer<T = unknown> {
  readonly #connection: Connection
  readonly #pacer: Pacer
  readonly #name: string
  readonly #stream: StreamInfo
  readonly #format: Format
  readonly #producer = randomId()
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
  #isSignalUsed = false
  /** What the writer does, or what its timer is set for. */
  #state: "idle" | "scheduled" | "sending" = "idle"
  #timer: ReturnType<typeof setTimeout> | undefined
  #sentAt = -Infinity
  /** Unknown at first: most of the writer timeout may have passed already. */
  #renewedAt = -Infinity

  /** @internal */
  constructor(connection: Connection, pacer: Pacer, name: string, stream: StreamInfo, expectedOffset?: string) {
    this.#connection = connection
    this.#pacer = pacer
    this.#name = name
    this.#stream = stream
    this.#format = formatOf(stream.contentType)
    this.#offset = stream.offset
    this.#expectedOffset = expectedOffset
    this.#rest()
  }

  /** Aborts when the writer fails, as when somebody else closes or deletes the stream. Its reason is the error. */
  get signal(): AbortSignal {
    if (!this.#isSignalUsed) {
      this.#isSignalUsed = true
      if (this.#state === "idle") this.#rest()
    }
    return this.#failure.signal
  }

  /** The stream's tail when the last batch was acknowledged. */
  get position(): Position {
    return { offset: this.#offset, incarnation: this.#stream.incarnation }
  }

  /** Queues a message. Throws if the writer has failed. A fast source should await `flush` now and then. */
  append(message: T): void {
    this.#failure.signal.throwIfAborted()
    if (this.#end) throw new TypeError(`the writer of ${this.#name} has ended`)
    const encoded = encode(this.#format, message)
    if (encoded.length === 0) return
    this.#queue.push(encoded)
    this.#queuedSize += encoded.length
    this.#steps++
    this.#schedule()
  }

  /** Resolves when all messages so far are stored. Rejects if the writer has failed. */
  async flush(): Promise<void> {
    this.#failure.signal.throwIfAborted()
    if (this.#stepsDone === this.#steps) return
    await new Promise<void>((resolve, reject) => {
      this.#waiters.push({ steps: this.#steps, resolve, reject })
      this.#schedule()
    })
  }

  /** Flushes, and closes the stream with the last batch. */
  async close(): Promise<void> {
    if (this.#end === "release") throw new TypeError(`the writer of ${this.#name} was released`)
    if (!this.#end) this.#steps++
    this.#end = "close"
    await this.flush()
  }

  /** Flushes, and leaves the stream open. Its writer timeout then runs out, unless another writer takes over. */
  async release(): Promise<void> {
    this.#end ??= "release"
    if (this.#state === "idle") clearTimeout(this.#timer)
    await this.flush()
  }

  #schedule(): void {
    const isUrgent = this.#waiters.length > 0 || this.#queuedSize >= BATCH_SIZE
    if (this.#state === "sending" || (this.#state === "scheduled" && !isUrgent)) return
    clearTimeout(this.#timer)
    if (isUrgent) return void this.#send()
    const now = performance.now()
    const at = Math.max(this.#pacer.reserve(now), this.#sentAt + BATCH_INTERVAL_MS)
    this.#state = "scheduled"
    this.#timer = setTimeout(() => this.#send(), at - now)
  }

  async #send(): Promise<void> {
    this.#state = "sending"
    this.#sentAt = performance.now()
    const batch = this.#takeBatch()
    const closes = this.#end === "close" && this.#queue.length === 0
    const body = join(this.#format, batch)
    const expectedOffset = this.#sequence === 0 ? this.#expectedOffset : undefined
    try {
      const response = await this.#post(body, {
        "content-type": this.#stream.contentType,
        "producer-id": this.#producer,
        "producer-epoch": 0,
        "producer-seq": this.#sequence,
        "stream-expected-offset": expectedOffset,
        "stream-closed": closes,
      })
      this.#offset = positionAfter(response, body, expectedOffset).offset
    } catch (error) {
      return this.#fail(error)
    }
    this.#sequence++
    this.#renewedAt = this.#sentAt
    this.#stepsDone += batch.length + Number(closes)
    while (this.#waiters[0] && this.#waiters[0].steps <= this.#stepsDone) this.#waiters.shift()?.resolve()
    this.#state = "idle"
    if (this.#stepsDone < this.#steps) this.#schedule()
    else this.#rest()
  }

  #takeBatch(): Encoded[] {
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

  #post(body: Encoded | undefined, fields: Query): Promise<Response> {
    const headers = defined({ ...fields, "stream-incarnation": this.#stream.incarnation })
    return this.#call("POST", headers, body)
  }

  /** Leaves a silent node in time for a short writer timeout. */
  #call(method: string, headers: Record<string, string>, body?: Encoded): Promise<Response> {
    const timeoutMs = Math.max(this.#keepAliveMs(), MIN_TIMEOUT_MS)
    return this.#connection.call({ method, path: streamPath(this.#name), headers, body, timeoutMs })
  }

  #keepAliveMs(): number {
    return ((this.#stream.writerTimeoutSeconds ?? Infinity) * 1000) / KEEP_ALIVES_PER_TIMEOUT
  }

  #keepAliveAt(): number {
    return this.#keepAliveMs() === Infinity ? Infinity : this.#renewedAt + this.#keepAliveMs()
  }

  /** Sets the timer of an idle writer. It does not keep a process running. */
  #rest(minMs = 0): void {
    clearTimeout(this.#timer)
    const ms = Math.min(this.#keepAliveAt() - performance.now(), this.#isSignalUsed ? CLOSE_CHECK_MS : Infinity)
    if (this.#end || this.#failure.signal.aborted || ms === Infinity) return
    const timer = setTimeout(() => this.#checkWhileIdle(), Math.min(Math.max(ms, minMs), MAX_IDLE_MS))
    const inNode = timer as { unref?: () => void }
    inNode.unref?.()
    this.#timer = timer
  }

  async #checkWhileIdle(): Promise<void> {
    const began = performance.now()
    let minMs = 0
    try {
      // Timers may be a little early.
      if (began + BATCH_INTERVAL_MS >= this.#keepAliveAt()) {
        await this.#post(undefined, { "weir-keep-alive": true })
        this.#renewedAt = Math.max(this.#renewedAt, began)
      } else if (infoOf((await this.#call("HEAD", { "stream-incarnation": this.#stream.incarnation })).headers).closed) {
        throw closedError(this.#name)
      }
    } catch (error) {
      // A batch that has begun meanwhile finds out for itself, and the close may be this writer's own.
      const isOutdated = this.#end !== undefined || this.#state !== "idle"
      if (!isTransient(error) && !isOutdated) return this.#fail(error)
      minMs = CLOSE_CHECK_MS
    }
    if (this.#state === "idle") this.#rest(minMs)
  }

  #fail(error: unknown): void {
    clearTimeout(this.#timer)
    this.#queue = []
    this.#failure.abort(error)
    for (const { reject } of this.#waiters.splice(0)) reject(error)
  }
}
