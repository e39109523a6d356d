// The application's handle of an outbox.
import type { Outbox } from "./outbox.ts"
import type { FenceOptions } from "./producer.ts"
import type { CreateOptions, Position } from "./write.ts"

export interface WriterOptions extends FenceOptions {
  /** Creates the stream with these options, unless it exists. An existing stream keeps its own, and does not get the `messages`. */
  create?: CreateOptions
  /** Fails with `incarnation-mismatch` if the stream was replaced. */
  incarnation?: string
  /** Fails with `offset-mismatch` unless the stream ends there when the first batch arrives. */
  expectedOffset?: string
  /**
   * The stream is closed with this message if the writer ends without `close` or `release`: after an exception in `withWriter`,
   * a refused batch or `disconnect`, or once nothing refers to the writer.
   */
  errorMessage?: unknown
}

/**
 * Stores messages in order and exactly once, whichever nodes fail. After an error that retries do not cure it stores nothing
 * more, so the stream has no gap. End it with `close` or `release`.
 */
export class Writer<T = unknown> {
  readonly #outbox: Outbox

  /** @internal */
  constructor(outbox: Outbox) {
    this.#outbox = outbox
  }

  /** Aborts when the writer fails, as when somebody else closes or deletes the stream. Its reason is the error. */
  get signal(): AbortSignal {
    return this.#outbox.signal
  }

  /** The stream's tail when the last batch was acknowledged. */
  get position(): Position {
    return this.#outbox.position
  }

  /** Queues a message. Throws if the writer has failed. A fast source should await `ready` before each. */
  append(message: T): void {
    this.#outbox.append(message)
  }

  /** Resolves when less than about 1 MiB is queued, which is usually at once. Rejects if the writer has failed. */
  ready(): Promise<void> {
    return this.#outbox.ready()
  }

  /** Sends without waiting for the send interval, and resolves when all messages so far are stored. Rejects if the writer has failed. */
  flush(): Promise<void> {
    return this.#outbox.flush()
  }

  /** Flushes, and closes the stream with the last batch. That needs the permission `create` or `delete` besides `append`. */
  close(): Promise<void> {
    return this.#outbox.close()
  }

  /** Flushes, and leaves the stream open. Its writer timeout then runs out, unless another writer takes over. */
  release(): Promise<void> {
    return this.#outbox.release()
  }
}
