// Follows one reply over any number of connections.
import type { EventSourceMessage } from "eventsource-parser"
import { eventsOf, failingOnSilence, isEventStream, isWebPage, pauseBeforeRetry, SILENCE_MS, unlessSilent } from "../reading.ts"
import { END, parseEventId, UNSTORED, type EventId } from "../replies/event-id.ts"
import type { EndState } from "../replies/format.ts"
import { isWorthRepeating, retryAfterMs } from "../repeat.ts"
import { abortable, onAbort } from "../time.ts"

/** A backend may work for a while before it begins a reply. */
const REQUEST_MS = 65_000
/** The first may be lost on a dead connection, while the model runs on. The later ones leave the backend time to wait for Weir. */
const STOP_ATTEMPTS_MS = [3000, 6000, 12_000, 44_000]
const LEAVE_UNSTORED_MS = 1000
const MIN_PAUSE_MS = 250
const MAX_PAUSE_MS = 5000
/** A proxy sends these also if the backend has got the request. */
const UNKNOWN_OUTCOMES = [502, 504]

/** A reply is `closed` if the page has left it, if the backend has no reply at its URL, or after an error. */
export type PageState = "waiting" | "streaming" | "reconnecting" | EndState | "closed"

export interface FollowOptions<Event = unknown> {
  /** Gets each event once, in order. */
  onEvent: (event: Event) => void
  /** Gets each new state. A reply is `waiting` until its first event. */
  onState?: (state: PageState) => void
  /** A function is called for each request, so that it can renew a login. */
  headers?: HeadersInit | (() => HeadersInit | Promise<HeadersInit>)
  /** As for `fetch`. */
  credentials?: RequestCredentials
}

export interface AskOptions<Event = unknown> extends FollowOptions<Event> {
  /** The question. It is sent as JSON, unless it is a `FormData`. */
  body?: unknown
}

export interface PageReply {
  readonly state: PageState
  /** The last state. Rejects with a `ReplyError` if the backend refuses a request, and with the error of a callback that throws. */
  readonly ended: Promise<EndState | "closed">
  /** Ends the reply in all tabs, and aborts its model. Rejects unless the backend confirms that with 204. */
  stop(): Promise<void>
  /** Leaves the reply, which goes on without this page. No callback is called afterwards. */
  close(): void
}

/** The backend has refused a request, or has not responded with a reply. */
export class ReplyError extends Error {
  override name = "ReplyError"
  readonly status: number
  /** The text of the response, unless that was a success. */
  readonly body: string

  constructor(message: string, status: number, body = "") {
    super(message)
    this.status = status
    this.body = body
  }
}

interface Question {
  body: FormData | string | undefined
}

export class FollowedReply<Event> implements PageReply {
  state: PageState = "waiting"
  readonly ended: Promise<EndState | "closed">
  readonly #url: URL
  readonly #options: FollowOptions<Event>
  readonly #closed = new AbortController()
  #last: EventId | undefined
  #failures = 0
  #retryAfterMs = 0
  #isStopped = false
  #headers: HeadersInit | undefined

  constructor(url: string | URL, options: FollowOptions<Event>, question?: Question) {
    if (typeof url !== "string" && !(url instanceof URL)) throw new TypeError("the first argument must be the reply's URL")
    if (typeof options?.onEvent !== "function") throw new TypeError("the options must have a function onEvent")
    this.#url = new URL(url, globalThis.document?.baseURI)
    this.#options = options
    this.ended = this.#run(question)
  }

  readonly stop = async (): Promise<void> => {
    // While Weir is down, the request stops an unstored reply only if it reaches that reply's backend. Leaving it does too.
    if (this.#last?.incarnation === UNSTORED) setTimeout(this.#leaveAsStopped, LEAVE_UNSTORED_MS)
    for (const timeoutMs of STOP_ATTEMPTS_MS) {
      const signal = AbortSignal.timeout(timeoutMs)
      try {
        return await this.#sendStop(signal)
      } catch (error) {
        if (!signal.aborted) throw error
      }
    }
    throw new TypeError("network error: the backend has not responded to the stop")
  }

  async #sendStop(signal: AbortSignal): Promise<void> {
    const request = await this.#request("DELETE", signal)
    const response = await fetch(request)
    // A login route may respond with any other success.
    if (response.status !== 204) throw await refusal(request, response)
  }

  readonly #leaveAsStopped = (): void => {
    this.#isStopped ||= !this.#closed.signal.aborted
    this.#closed.abort()
  }

  readonly close = (): void => this.#closed.abort()

  async #run(question: Question | undefined): Promise<EndState | "closed"> {
    const { signal } = this.#closed
    try {
      // The caller gets the reply before the first callback.
      await undefined
      if (!signal.aborted) this.#options.onState?.(this.state)
      let end = await this.#connect(question)
      while (!end) {
        if (this.state === "reconnecting") await pauseBeforeRetry(this.#pauseMs(), signal)
        end = await this.#connect()
      }
      this.#setState(end)
      return end
    } catch (error) {
      const isFailure = !signal.aborted
      const end = this.#isStopped ? "stopped" : "closed"
      if (isFailure || this.#isStopped) this.#setState(end)
      this.state = end
      if (isFailure) throw error
      return end
    } finally {
      this.#closed.abort()
    }
  }

  /** Returns nothing if the reply needs another connection. */
  async #connect(question?: Question): Promise<EndState | "closed" | undefined> {
    const connection = new AbortController()
    const stopListening = onAbort(this.#closed.signal, () => connection.abort())
    try {
      const response = await this.#open(connection.signal, question)
      if (response?.status === 204) return question ? undefined : "closed"
      if (response && !isEventStream(response)) return undefined
      const end = response?.body && (await this.#read(response.body))
      this.#closed.signal.throwIfAborted()
      if (!end) this.#setState("reconnecting")
      return end ?? undefined
    } finally {
      stopListening()
      connection.abort()
    }
  }

  /** Returns nothing after a failure that may pass. A route that queues a job may accept its question without sending the reply. */
  async #open(signal: AbortSignal, question?: Question): Promise<Response | undefined> {
    let request: Request
    try {
      request = await abortable(this.#request(question ? "POST" : "GET", signal, question), signal)
    } catch (error) {
      // A login cannot be renewed while the device is offline.
      if (this.state === "reconnecting") return undefined
      throw error
    }
    const response = await unlessSilent(fetch(request), question ? REQUEST_MS : SILENCE_MS).catch(() => undefined)
    if (!response) return undefined
    const { ok, status, headers } = response
    this.#retryAfterMs = retryAfterMs(headers)
    if (question ? UNKNOWN_OUTCOMES.includes(status) : isWorthRepeating(status, undefined)) return undefined
    if (ok && isEventStream(response)) return response
    if (ok && (question ? !(await isWebPage(response)) : status === 204)) return response
    throw await refusal(request, response)
  }

  async #request(method: string, signal: AbortSignal, question?: Question): Promise<Request> {
    const { credentials } = this.#options
    await this.#renewHeaders()
    const headers = new Headers(this.#headers)
    const body = question?.body
    if (typeof body === "string") headers.set("content-type", "application/json")
    if (method === "GET" && this.#last) headers.set("last-event-id", `${this.#last.incarnation}:${this.#last.number}`)
    // A redirect to another origin's login would look like a lost network, and be repeated for ever.
    return new Request(this.#url, { method, headers, body, credentials, signal, cache: "no-store", redirect: "manual" })
  }

  async #renewHeaders(): Promise<void> {
    const { headers } = this.#options
    try {
      this.#headers = typeof headers === "function" ? await unlessSilent(Promise.resolve(headers()), SILENCE_MS) : headers
    } catch (error) {
      // `fetch` throws a TypeError without a network. After any other error, the backend says whether the last login has expired.
      if (this.state !== "reconnecting" || error instanceof TypeError) throw error
    }
  }

  async #read(body: ReadableStream<Uint8Array>): Promise<EndState | undefined> {
    this.#setState(this.#last ? "streaming" : "waiting")
    const events = eventsOf(failingOnSilence(body).getReader())
    for (;;) {
      const next = await events.next().catch(() => undefined)
      this.#closed.signal.throwIfAborted()
      if (!next || next.done) return undefined
      const end = this.#take(next.value)
      if (end) return end
    }
  }

  #take({ id = "", event, data }: EventSourceMessage): EndState | undefined {
    const next = parseEventId(id)
    if (!next || (next.number === undefined && event !== END)) {
      throw new ReplyError(`${this.#url.pathname} must send the response of weir.replies, without endEvent`, 200)
    }
    // A route that drops Last-Event-ID sends the reply from its beginning, or even another one.
    if (this.#last && next.incarnation !== this.#last.incarnation) return "interrupted"
    if (next.number === undefined) return JSON.parse(data).state
    if (next.number <= (this.#last?.number ?? 0)) return undefined
    this.#last = next
    this.#failures = 0
    this.#setState("streaming")
    if (!this.#closed.signal.aborted) this.#options.onEvent(JSON.parse(data))
    return undefined
  }

  /** Its random part keeps the pages of a lost backend from returning together. */
  #pauseMs(): number {
    const limitMs = Math.min(MIN_PAUSE_MS * 2 ** this.#failures++, MAX_PAUSE_MS)
    const pauseMs = Math.max(limitMs * (0.5 + Math.random() / 2), Math.min(this.#retryAfterMs, REQUEST_MS))
    this.#retryAfterMs = 0
    return pauseMs
  }

  #setState(state: PageState): void {
    if (state === this.state) return
    this.state = state
    this.#options.onState?.(state)
  }
}

async function refusal({ method, url }: Request, response: Response): Promise<ReplyError> {
  const { ok, status } = response
  const what = `${method} ${new URL(url).pathname}`
  if (ok) return new ReplyError(`${what} has got ${status} with ${response.headers.get("content-type")}, which is not the response of a reply's route`, status)
  // A browser hides the status of a redirect.
  if (status < 400) return new ReplyError(`${what} was redirected, for example to a login`, status)
  const body = await unlessSilent(response.text(), SILENCE_MS).catch(() => "")
  return new ReplyError(`${what} was refused with status ${status}`, status, body)
}
