// Hands a write or a HEAD straight to the dispatcher of undici, which is the connection pool below the `fetch` of Node.js. Most of the
// CPU time of `fetch` goes to its web streams, signals and headers. Unlike `node:http`, the dispatcher has the application's proxy,
// certificates, mocks and tracing.
import { concat } from "./messages.ts"
import { hasNewDispatcher, type Dispatcher } from "./runtime.ts"
import type { Watchdog } from "./time.ts"

/** Firewalls refuse a request without the first two, which `fetch` sends too. */
const USUAL_HEADERS = { accept: "*/*", "user-agent": "node", "accept-encoding": "identity" }
export const STATUSES_WITHOUT_BODY = [204, 205, 304]
/** The headers that are kept of a success without a body. Most of the others are for browsers, and `Headers` is slow. */
const OF_ACKNOWLEDGEMENT = /^(stream-|producer-|weir-|content-type$|x-request-id$)/

/** Takes the body of a response as it arrives. */
export interface Receiver {
  /** Returns whether it wants the body of this response. */
  begin(status: number, contentType: string | null | undefined): boolean
  add(bytes: Uint8Array): void
}

export interface Write {
  origin: string
  path: string
  method: string
  headers: Record<string, string>
  body: string | Uint8Array | undefined
}

type Fields = Record<string, string | string[] | undefined>
type Abort = (reason: unknown) => void

/** A `Buffer` of Node.js. */
interface RawText {
  toString(encoding: "latin1"): string
}

/** One request and its response. It follows no redirect. */
export class Exchange {
  readonly #receiver: Receiver | undefined
  readonly #pieces: Uint8Array[] = []
  #status = 0
  #fields: Fields = {}
  #isReceived = false
  #hasEnded = false
  #failure: Error | undefined
  #abort: Abort | undefined
  #wake: (() => void) | undefined

  constructor(dispatcher: Dispatcher, { origin, path, method, headers, body }: Write, receiver: Receiver | undefined) {
    this.#receiver = receiver
    // Without `reset`, undici closes the connection after a HEAD, which precedes each single append.
    const options = { origin, path, method, headers: { ...USUAL_HEADERS, ...headers }, body, maxRedirections: 0, reset: false }
    dispatcher.dispatch(options, hasNewDispatcher() ? this.#handler() : this.#olderHandler())
  }

  /** Waits for the whole response. Returns nothing if the receiver has taken it. */
  async finish(watchdog: Watchdog, headMs: number, bodyMs: number): Promise<Response | undefined> {
    try {
      while (!this.#hasEnded) {
        const change = new Promise<void>((resolve) => (this.#wake = resolve))
        await watchdog.limit(this.#status === 0 ? headMs : bodyMs, change)
      }
    } catch (error) {
      this.#cancel(error)
      throw error
    }
    if (this.#failure) throw this.#failure
    return this.#isReceived ? undefined : this.#response()
  }

  #response(): Response {
    const body = this.#pieces.length === 0 || STATUSES_WITHOUT_BODY.includes(this.#status) ? null : concat(this.#pieces)
    // Its constructor would check and copy the headers a second time.
    const response = new Response(body, { status: this.#status })
    const { headers } = response
    const isAcknowledgement = this.#status < 300 && !body
    for (const name in this.#fields) {
      // HTTP/2 has the status among its fields.
      if (isAcknowledgement ? OF_ACKNOWLEDGEMENT.test(name) : !name.startsWith(":")) headers.set(name, String(this.#fields[name]))
    }
    return response
  }

  #handler(): object {
    return {
      onRequestStart: (controller: { abort: Abort }) => this.#onStart((reason) => controller.abort(reason)),
      onResponseStart: (_: unknown, status: number, fields: Fields) => this.#onHead(status, fields),
      onResponseData: (_: unknown, bytes: Uint8Array) => this.#onData(bytes),
      onResponseEnd: () => this.#onEnd(),
      onResponseError: (_: unknown, error: unknown) => this.#onError(error),
    }
  }

  #olderHandler(): object {
    return {
      onConnect: (abort: Abort) => this.#onStart(abort),
      onHeaders: (status: number, raw: RawText[]) => this.#onHead(status, fieldsOf(raw)),
      onData: (bytes: Uint8Array) => this.#onData(bytes),
      onComplete: () => this.#onEnd(),
      onError: (error: unknown) => this.#onError(error),
    }
  }

  /** A request can be aborted only once it has a connection. */
  #onStart(abort: Abort): void {
    this.#abort = abort
    if (this.#failure) abort(this.#failure)
  }

  #onHead(status: number, fields: Fields): void {
    if (status < 200 || this.#hasEnded) return
    this.#status = status
    this.#fields = fields
    const isPlain = (fields["content-encoding"] ?? "identity") === "identity"
    this.#isReceived = isPlain && Boolean(this.#receiver?.begin(status, fields["content-type"]?.toString()))
    this.#wake?.()
  }

  #onData(bytes: Uint8Array): void {
    if (this.#hasEnded) return
    try {
      if (this.#isReceived) this.#receiver?.add(bytes)
      else this.#pieces.push(bytes)
    } catch (error) {
      this.#cancel(error)
    }
  }

  #onEnd(): void {
    this.#hasEnded = true
    this.#wake?.()
  }

  #onError(cause: unknown): void {
    // Applications look for the reason where `fetch` has it.
    this.#failure ??= new TypeError("fetch failed", { cause })
    this.#onEnd()
  }

  #cancel(reason: unknown): void {
    if (this.#hasEnded) return
    this.#onError(reason)
    this.#abort?.(this.#failure)
  }
}

/** `raw` has names and values in turn. */
function fieldsOf(raw: RawText[]): Fields {
  const fields: Fields = {}
  for (let index = 0; index < raw.length; index += 2) {
    const name = raw[index]?.toString("latin1").toLowerCase() ?? ""
    fields[name] = raw[index + 1]?.toString("latin1")
  }
  return fields
}
