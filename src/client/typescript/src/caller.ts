import type { Call, Connection } from "./connection.ts"
import type { Credential } from "./credential.ts"
import { captureContext } from "./runtime.ts"

/** Whoever has opened a writer. All its requests have that caller's token and async context, whoever uses the writer later. */
export class Caller {
  readonly credential: Credential
  readonly run = captureContext()
  readonly #connection: Connection
  /** The global `fetch`, if that has added no credentials for this caller. */
  #plainFetch: unknown

  constructor(connection: Connection) {
    this.#connection = connection
    this.credential = connection.credential()
  }

  /** Whether its token is its only credential, so that it may share a request with those who have the same. */
  get mayShare(): boolean {
    return this.#plainFetch === fetch
  }

  call(call: Call): Promise<Response> {
    return this.run(() => this.#connection.call({ ...call, credential: this.credential }))
  }

  /** Learns from the requests that `send` makes to a path whether anything adds credentials. */
  async examine<T>(path: string, send: () => Promise<T>): Promise<T> {
    const used = fetch
    const endWatch = this.#connection.watchWire(path, this.credential)
    try {
      return await send()
    } finally {
      if (endWatch()) this.#plainFetch = used
    }
  }
}
