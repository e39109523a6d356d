export const MAX_BACKOFF_MS = 1000

/** Rejects with the signal's reason when that aborts. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  let timer: ReturnType<typeof setTimeout>
  const elapsed = new Promise<void>((resolve) => (timer = setTimeout(resolve, ms)))
  return abortable(elapsed, signal).finally(() => clearTimeout(timer))
}

export async function abortable<T>(promise: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!signal) return promise
  let stopListening = () => {}
  const aborted = new Promise<never>((_, reject) => (stopListening = onAbort(signal, () => reject(signal.reason))))
  return Promise.race([aborted, promise]).finally(stopListening)
}

/** Waits for a promise, but for no longer than `ms`. Returns whether it has settled. */
export function settlesWithin(ms: number, promise: Promise<unknown>): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve(false), ms)
    const onSettled = () => {
      clearTimeout(timer)
      resolve(true)
    }
    promise.then(onSettled, onSettled)
  })
}

/** Calls `listener` once the signal has aborted, if need be at once. Returns a function that cancels this. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener()
  signal?.addEventListener("abort", listener, { once: true })
  return () => signal?.removeEventListener("abort", listener)
}

/** The pause after so many failures in a row. Its random part keeps clients from returning together. */
export function backoffMs(failures: number): number {
  return Math.min(25 * 2 ** failures, MAX_BACKOFF_MS) * (0.5 + Math.random() / 2)
}

/** Aborts one attempt when its caller does, or when it has waited for too long. */
export class Watchdog {
  readonly #controller = new AbortController()
  readonly #stopListening: () => void
  #rejectWait: ((reason: unknown) => void) | undefined
  /** Node.js makes the signal only when it is first used, which is slow. */
  #isAborted = false
  hasFired = false

  constructor(signal: AbortSignal | undefined) {
    this.#stopListening = onAbort(signal, () => this.#abort(signal?.reason))
  }

  get signal(): AbortSignal {
    return this.#controller.signal
  }

  /**
   * Waits for a promise until the signal aborts, which not every `fetch` passes on to a body. Time between two calls does not
   * count, so a reader may be slow.
   */
  async limit<T>(ms: number, promise: Promise<T>): Promise<T> {
    const timer = setTimeout(() => this.fire(ms), ms)
    try {
      return await new Promise<T>((resolve, reject) => {
        this.#rejectWait = reject
        Promise.resolve(promise).then(resolve, reject)
        if (this.#isAborted) reject(this.signal.reason)
      })
    } finally {
      clearTimeout(timer)
    }
  }

  /** Like `limit`, for work that reads a body. After a failure, it frees the connection. */
  async limitReading<T>(ms: number, reader: ReadableStreamDefaultReader, reading: Promise<T>): Promise<T> {
    try {
      return await this.limit(ms, reading)
    } catch (error) {
      reader.cancel(error).catch(() => {})
      throw error
    }
  }

  fire(silentMs: number): void {
    this.hasFired = true
    this.#abort(new Error(`the other side was silent for ${Math.round(silentMs)} ms`))
  }

  end(): void {
    this.#stopListening()
  }

  #abort(reason: unknown): void {
    this.#isAborted = true
    this.#rejectWait?.(reason)
    this.#controller.abort(reason)
  }
}
