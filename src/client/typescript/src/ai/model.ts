// Runs the model, and turns its chunks into those that a reply stores.
import type { UIMessage, UIMessageChunk } from "ai"
import { randomId } from "../producer.ts"
import type { Draft } from "../replies/draft.ts"
import { onAbort, settlesWithin, sleep } from "../time.ts"
import { warnOnce } from "../warn.ts"
import { continued, type RespondOptions } from "./options.ts"

/** After an abort, the model's stream has so long to end by itself. The SDK's callbacks learn of the abort only that way. */
const WIND_DOWN_MS = 1000
/** A stream that never waits would keep that timer from firing. */
const DISCARDS_PER_TURN = 1000
/** What an application writes before it merges the model's stream, whose `start` has the message's id. */
const EARLY_TYPES = /^(data-|source-|file$|message-metadata$)/
const HOLD_MS = 100
const MAX_HELD_CHUNKS = 100
const LATE_ID = 'a reply announced its id only after its first part was sent. Write { type: "start" } before any other chunk.'

type Sink = Pick<Draft<UIMessageChunk>, "append" | "isFull" | "ready" | "signal">

/** Starts the model. Returns nothing if the reply has ended first. */
export async function begin({ signal }: Sink, options: Pick<RespondOptions, "generate">): Promise<ReadableStream<UIMessageChunk> | undefined> {
  if (signal.aborted) return undefined
  try {
    return await options.generate(signal)
  } catch (error) {
    const isAbort = error instanceof Error && error.name === "AbortError"
    if (isAbort && signal.aborted) return undefined
    throw error
  }
}

/** Copies the model's chunks until they end or fail, or the sink aborts. */
export async function copy<Message extends UIMessage>(
  chunks: ReadableStream<UIMessageChunk>,
  sink: Sink,
  { messages, onEnd, onFinish }: RespondOptions<Message>,
): Promise<void> {
  const framer = new Framer(sink, continued(messages)?.id, onEnd !== undefined || onFinish !== undefined)
  const reader = new ModelReader(chunks, sink.signal)
  try {
    await pump(reader, sink, framer)
  } catch (error) {
    if (sink.signal.aborted) return await drain(reader)
    framer.release()
    throw error
  } finally {
    reader.cancel()
  }
}

/** After an abort, it reads on only for a model that heeds its signal. Each further read could run a step of any other. */
class ModelReader {
  readonly #reader: ReadableStreamDefaultReader<UIMessageChunk>
  readonly #signal: AbortSignal
  readonly #stopListening: () => void
  /** Set a moment after the abort, when the chunks that were on their way have arrived. */
  #expectsAbort = false
  #hasAborted = false

  constructor(chunks: ReadableStream<UIMessageChunk>, signal: AbortSignal) {
    this.#reader = chunks.getReader()
    this.#signal = signal
    this.#stopListening = onAbort(signal, () => {
      setTimeout(() => (this.#expectsAbort = true), 0)
      void settlesWithin(WIND_DOWN_MS, this.#reader.closed).then(() => this.cancel())
    })
    if (signal.aborted) this.cancel()
  }

  async read(): Promise<ReadableStreamReadResult<UIMessageChunk>> {
    const result = await this.#reader.read()
    this.#hasAborted ||= result.value?.type === "abort"
    if (this.#expectsAbort && !this.#hasAborted) this.cancel()
    return result
  }

  cancel(): void {
    this.#stopListening()
    this.#reader.cancel(this.#signal.reason).catch(() => {})
  }
}

async function pump(reader: ModelReader, sink: Sink, framer: Framer): Promise<void> {
  for (;;) {
    sink.signal.throwIfAborted()
    if (sink.isFull) await sink.ready()
    const next = reader.read()
    if (framer.held) await Promise.race([next, framer.held.overdue]).then((result) => result ?? framer.release())
    const { done, value } = await next
    if (done) return framer.end()
    framer.add(value)
  }
}

async function drain(reader: ModelReader): Promise<void> {
  for (let count = 1; !(await reader.read()).done; count++) {
    if (count % DISCARDS_PER_TURN === 0) await sleep(0)
  }
}

/** Makes sure that the reply begins with its message's id, by which a page replaces a copy that it has, and ends. */
class Framer {
  /** Early chunks that wait for the id. */
  held: { chunks: UIMessageChunk[]; overdue: Promise<void> } | undefined
  readonly #sink: Sink
  readonly #continuedId: string | undefined
  readonly #hasOnEnd: boolean
  #id: "missing" | "provisional" | "final" = "missing"
  #hasEnd = false

  constructor(sink: Sink, continuedId: string | undefined, hasOnEnd: boolean) {
    this.#sink = sink
    this.#continuedId = continuedId
    this.#hasOnEnd = hasOnEnd
  }

  add(chunk: UIMessageChunk): void {
    if (chunk.type === "start") return this.#start(chunk)
    this.#hasEnd = chunk.type === "finish"
    // Transient data is no part of the message, so it needs no id.
    const isTransient = "transient" in chunk && chunk.transient
    if (this.#id !== "missing" || (isTransient && !this.held)) return this.#sink.append(chunk)
    this.held ??= { chunks: [], overdue: sleep(HOLD_MS) }
    // The SDK changes a data chunk in place when another has its id.
    const count = this.held.chunks.push(JSON.parse(JSON.stringify(chunk)))
    if (this.#continuedId || !EARLY_TYPES.test(chunk.type) || count >= MAX_HELD_CHUNKS) this.release()
  }

  /** Stops waiting for the application's id. */
  release(): void {
    if (!this.held) return
    this.#start({ type: "start" })
    if (!this.#continuedId) this.#id = "provisional"
  }

  end(): void {
    this.release()
    if (!this.#hasEnd) this.#sink.append({ type: "finish" })
  }

  #start(chunk: UIMessageChunk & { type: "start" }): void {
    this.#sink.append({ ...chunk, messageId: this.#chooseId(chunk.messageId) })
    this.#id = "final"
    this.held?.chunks.forEach((held) => this.#sink.append(held))
    this.held = undefined
  }

  /** A page takes a second id for a second message. That is the lesser evil only if the application saves under its own. */
  #chooseId(own: string | undefined): string | undefined {
    if (this.#id === "missing") return own ?? this.#continuedId ?? randomId()
    if (this.#id === "final" || !own) return undefined
    warnOnce(LATE_ID)
    return this.#hasOnEnd ? undefined : own
  }
}
