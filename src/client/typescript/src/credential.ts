/** A token or a link, or a function that gets one. The function is tried again if it throws, as a node would be. */
export type Secret = string | (() => string | undefined | Promise<string | undefined>)

/** Keeps the secret of one call or writer until it is refused. */
export class Credential {
  readonly #secret: Secret | undefined
  #current: Promise<string | undefined> | undefined
  /** The last result of `get` that has resolved. */
  #resolved: { promise: Promise<string | undefined>; value: string | undefined } | undefined

  constructor(secret: Secret | undefined) {
    this.#secret = secret
  }

  /** The last secret that it has had. */
  get value(): string | undefined {
    return this.#resolved?.value
  }

  /** Whether `get` would return `value`. */
  get isReady(): boolean {
    return this.#current !== undefined && this.isResolved(this.#current)
  }

  /** It is equal for two credentials only if their next requests would have the same secret. */
  get identity(): unknown {
    return this.isReady ? this.value : this
  }

  get(): Promise<string | undefined> {
    if (this.#current) return this.#current
    const secret = this.#secret
    const promise: Promise<string | undefined> = (async () => (typeof secret === "function" ? secret() : secret))().then((value) => {
      if (this.#current === promise) this.#resolved = { promise, value }
      return value
    })
    return (this.#current = promise)
  }

  /** Waiting for such a result of `get` needs no timer. */
  isResolved(promise: Promise<string | undefined>): boolean {
    return this.#resolved?.promise === promise
  }

  /** Drops what `get` has returned, unless a concurrent request has done so. Returns whether there can be another. */
  discard(refused: Promise<string | undefined>): boolean {
    if (this.#current === refused) this.#current = undefined
    return typeof this.#secret === "function"
  }
}
