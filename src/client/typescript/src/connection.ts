// Sends a request to one node after the other, until it has a response.
import { Credential, type Secret } from "./credential.ts"
import { Exchange, STATUSES_WITHOUT_BODY, type Receiver } from "./dispatch.ts"
import { errorOf, hideLinks, parseProblem, WeirError, type Problem } from "./errors.ts"
import { defined, withQuery } from "./names.ts"
import { Nodes } from "./nodes.ts"
import { Pacer } from "./pacer.ts"
import { isRead, isRepeatable, isWorthRepeating, leavesOutcomeUnknown, needsIncarnation, retryAfterMs, wasNotSent } from "./repeat.ts"
import { Progress } from "./repeat.ts"
import { dispatcherOfFetch, withoutHttp2, withoutRedirects, type Dispatcher } from "./runtime.ts"
import { Throttle } from "./throttle.ts"
import { abortable, backoffMs, sleep, Watchdog } from "./time.ts"
import { needsProbes, probeDuringUpload, uploadMs } from "./upload.ts"
import { collectRequests, haveOnlyToken } from "./wire.ts"

/** A long-poll is silent until its time on the server is over. */
const LONG_POLL_MS = 60_000
/** The timeout doubles after so many in a row: the cluster may be slow instead of silent. */
const TIMEOUTS_PER_DOUBLING = 3
const STORE_INTERVAL_MS = 100
/** With these statuses, a proxy has not passed the request on, and `fetch` does not simply return its response. */
const STATUSES_OF_FETCH = [407, 421]
const PROTOCOL_HEADER = /^(stream|producer|weir)-/

export interface ConnectionOptions {
  /** The URLs of the nodes, or that of a load balancer. */
  nodes: string | readonly string[]
  /** A token or a JWT. A function is called for each request, writer and live reader, in its async context, and again after 401. */
  token?: Secret
  /** How long a node may be silent before the next one is tried. 5 s by default. */
  timeoutMs?: number
  /** How long a request is repeated. 60 s by default. */
  retryForMs?: number
  /** The least time between two requests with the messages of all writers. `flush` does not wait for it. 0 by default. */
  sendIntervalMs?: number
  /** The same for the replies that a page gets from this process's memory. By default 100 ms, or `sendIntervalMs` if that is longer. */
  storeIntervalMs?: number
  /** Called for each attempt that fails and is repeated. */
  onRetry?: (retry: Retry) => void
  /** Replaces the global `fetch`. It may choose credentials by the URL or the async context, so writers then share no requests. */
  fetch?: typeof fetch
}

export interface Retry {
  node: string
  error: WeirError
}

export interface Call {
  method: string
  path: string
  /** Their names are in lower case. */
  headers?: Record<string, string>
  body?: string | Uint8Array<ArrayBuffer>
  signal?: AbortSignal
  /** The token of the writer or live reader that it belongs to. */
  credential?: Credential
  /** Sent instead of the token. */
  link?: Credential
  /** Returns the body of a success as it arrives. Otherwise it arrives first, so that a broken one is repeated. */
  isStreamed?: boolean
  /** Adds no time for the upload of the body to the timeout. */
  hasStrictTimeout?: boolean
  /** Whether it may be sent again, although its method and headers do not show that. */
  isIdempotent?: boolean
  /** That of a bulk request. It gets the body as part of the attempt, within one timeout. */
  receiver?: Receiver
  /** Further options of `fetch`. */
  init?: RequestInit
}

/** Sends a call with the token of its caller, and returns only a success. */
export type Calls = Pick<Connection, "call">

/** How one attempt ended. Without a response there is an error, unless the call's receiver has taken the response. */
export interface Outcome {
  response?: Response
  error?: WeirError
}

/** A call as one attempt sends it, with the secret in its path or its headers. */
interface Attempt {
  node: string
  call: Call
  path: string
  headers: Record<string, string>
  watchdog: Watchdog
  timeoutMs: number
}

/** Where one attempt goes, when, and with which secret. */
export interface Target {
  node: string
  sentAt: number
  credential: Credential
  secret: Promise<string | undefined>
}

export class Connection {
  readonly nodes: Nodes
  readonly hasToken: boolean
  /** Whether all callers have the same credentials, as far as it has seen. Only then may one act for another. */
  hasOneIdentity: boolean
  readonly retryForMs: number
  readonly sendIntervalMs: number
  readonly storeIntervalMs: number
  readonly writePacer = new Pacer()
  /** Checks have their own, so that no number of idle writers takes a turn from a batch or a keep-alive. */
  readonly checkPacer = new Pacer()
  readonly throttle = new Throttle()
  readonly #fixedToken: Credential | undefined
  readonly #timeoutMs: number
  readonly #options: ConnectionOptions
  /** By stream and producer: its first append, while that is in flight. */
  readonly #firstAppends = new Map<string, Promise<unknown>>()
  readonly #failedNodes = new Set<string>()
  #needsFetch = false

  constructor(options: ConnectionOptions) {
    this.nodes = new Nodes(options.nodes)
    this.#fixedToken = typeof options.token === "function" ? undefined : new Credential(options.token)
    this.hasOneIdentity = this.#fixedToken !== undefined && !options.fetch
    this.hasToken = Boolean(options.token)
    this.sendIntervalMs = options.sendIntervalMs ?? 0
    this.storeIntervalMs = options.storeIntervalMs ?? Math.max(STORE_INTERVAL_MS, this.sendIntervalMs)
    this.#timeoutMs = options.timeoutMs ?? 5000
    this.retryForMs = options.retryForMs ?? 60_000
    this.#options = options
    // Weir sends at most one heartbeat per second.
    if (!(this.#timeoutMs >= 1500 && this.#timeoutMs < 1e8)) throw new RangeError("timeoutMs must be 1500 or more, and finite")
    if (!(this.retryForMs >= 0)) throw new RangeError("retryForMs must not be negative")
    for (const name of ["sendIntervalMs", "storeIntervalMs"] as const) {
      if (!(this[name] >= 0 && this[name] < 1e8)) throw new RangeError(`${name} must be 0 or more, and finite`)
    }
  }

  /** The token for one call or writer. A function may return that of the current user, so no other caller may get its result. */
  credential(): Credential {
    return this.#fixedToken ?? new Credential(this.#options.token)
  }

  /** The result ends the watch, and returns whether the requests to a stream's path have had no credentials but this token. */
  watchWire(path: string, credential: Credential): () => boolean {
    // It may also choose a client certificate, which no header shows.
    if (this.#options.fetch) return () => false
    const collected = collectRequests(path)
    const urls = this.nodes.all.map((node) => node + path)
    return () => haveOnlyToken(collected(), urls, credential.value)
  }

  /** Returns only a success. */
  async call(call: Call): Promise<Response> {
    const outcome = await this.send(call)
    if (outcome.error) throw outcome.error
    return outcome.response as Response
  }

  /** A producer's appends wait for its first one. In a new epoch, one that overtook it would be refused for good. */
  async send(call: Call): Promise<Outcome> {
    const { "producer-id": id, "producer-seq": sequence } = call.headers ?? {}
    if (id === undefined) return this.#sendToIncarnation(call)
    const key = `${call.path} ${id}`
    for (let first; (first = this.#firstAppends.get(key)); ) await abortable(first, call.signal)
    const sent = this.#sendToIncarnation(call)
    const forget = () => this.#firstAppends.delete(key)
    if (sequence === "0") this.#firstAppends.set(key, sent.then(forget, forget))
    return sent
  }

  async #sendToIncarnation(call: Call): Promise<Outcome> {
    const { method, headers = {}, body } = call
    if (!needsIncarnation(method, headers, Boolean(body?.length))) return this.#repeat(call)
    call = { ...call, credential: call.credential ?? this.credential() }
    const login = defined({ authorization: headers.authorization })
    const head = await this.#repeat({ ...call, method: "HEAD", headers: login, body: undefined })
    if (!head.response || isWorthRepeating(head.response.status, head.error?.type)) return head
    // If the HEAD is refused, the write goes without, and gets its own response.
    const incarnation = head.response.headers.get("stream-incarnation")
    return this.#repeat(incarnation ? { ...call, headers: { ...headers, "stream-incarnation": incarnation } } : call)
  }

  async #repeat(call: Call): Promise<Outcome> {
    const mayRepeat = call.isIdempotent || isRepeatable(call.method, call.headers ?? {}, Boolean(call.body?.length))
    const credential = call.headers?.authorization ? new Credential(undefined) : (call.link ?? call.credential ?? this.credential())
    const progress = new Progress()
    const { detour } = progress
    for (;;) {
      const target = this.target(this.nodes.choose(detour), credential)
      const outcome = await this.attempt(target, call, progress)
      if (!outcome.error) {
        // A call's detour ends with it, so the next call would meet the same failure.
        this.nodes.follow(detour)
        this.nodes.noteServed(target.node, detour)
        return outcome
      }
      const pauseMs = this.pauseAfter(outcome.error, target, progress, mayRepeat)
      if (pauseMs === undefined) return outcome
      // The caller may abort before any node has served it. A node that responds may lack only one group.
      if (outcome.error.status === 0 && target.node === this.nodes.current) this.nodes.followIfFailing(detour)
      await sleep(pauseMs, call.signal)
    }
  }

  target(node: string, credential: Credential): Target {
    return { node, sentAt: performance.now(), credential, secret: credential.get() }
  }

  /** How long the next attempt may be silent. `shorterMs` shortens the first timeout. */
  timeoutMs({ timeouts }: Progress, shorterMs = Infinity): number {
    return Math.min(this.#timeoutMs, shorterMs) * 2 ** Math.floor(timeouts / TIMEOUTS_PER_DOUBLING)
  }

  /** Handles a failed attempt. Returns the pause before the next one, or nothing if the error is final. */
  pauseAfter(error: WeirError, target: Target, progress: Progress, mayRepeat = true): number | undefined {
    const { node, credential, secret } = target
    progress.failures++
    progress.wasRenewed = error.status === 401 && !progress.wasRenewed && credential.discard(secret)
    if (progress.wasRenewed) return 0
    const hasResponse = error.status !== 0 || error.type === "redirected"
    if (hasResponse && !isWorthRepeating(error.status, error.type)) {
      this.nodes.noteServed(node, progress.detour)
      return undefined
    }
    const now = performance.now()
    // The limit of a client is not the node's fault.
    const isLimited = error.status === 429
    if (isLimited) this.throttle.tighten(now)
    else this.#noteFailure(target, progress)
    const hasTriedAll = isLimited || progress.failures >= this.nodes.count
    const pauseMs = hasTriedAll ? Math.max(retryAfterMs(error.headers), backoffMs(progress.failures)) : 0
    const isTooLate = now + pauseMs >= progress.beganAt + progress.uploadMs + this.retryForMs
    if (isTooLate || (progress.isOutcomeUnknown && !mayRepeat)) {
      // If it has failed at every node, none is better.
      if (!hasTriedAll) this.nodes.followIfFailing(progress.detour)
      return undefined
    }
    this.reportRetry(node, error)
    return pauseMs
  }

  #noteFailure({ node, sentAt }: Target, { detour }: Progress): void {
    this.nodes.noteFailure(node, detour, sentAt)
    this.#failedNodes.add(node)
  }

  /** A request that hangs at a running node looks like a slow upload, whose time must not use up that for the other nodes. */
  #noteTimeout({ call, timeoutMs }: Attempt, { sentAt }: Target, progress: Progress): void {
    progress.timeouts++
    if (progress.timeouts <= this.nodes.count) progress.uploadMs += Math.min(uploadMs(call), Math.max(0, performance.now() - sentAt - timeoutMs))
  }

  /** Returns a function that ends the probes, if there are any. */
  #probeDuringUpload({ node, call, path, headers, watchdog, timeoutMs }: Attempt, { timeouts }: Progress): (() => void) | undefined {
    // If all nodes have seemed silent, the upload may fill the link so that no probe gets through.
    if (!needsProbes(uploadMs(call), timeoutMs) || timeouts >= this.nodes.count) return undefined
    const init = { ...this.#protocol(node), ...call.init, method: "HEAD", headers: spreadable(defined({ authorization: headers.authorization })) }
    return probeDuringUpload(watchdog, timeoutMs, async (signal) => (this.#options.fetch ?? fetch)(node + path, { ...init, signal }))
  }

  reportRetry(node: string, error: WeirError): void {
    this.#options.onRetry?.({ node, error })
  }

  async attempt(target: Target, call: Call, progress: Progress, timeoutMs = this.timeoutMs(progress)): Promise<Outcome> {
    const { node, credential, secret } = target
    const watchdog = new Watchdog(call.signal)
    let value: string | undefined
    try {
      value = await (credential.isResolved(secret) ? secret : watchdog.limit(2 * Math.max(timeoutMs, this.#timeoutMs), secret))
      call.signal?.throwIfAborted()
    } catch (cause) {
      watchdog.end()
      call.signal?.throwIfAborted()
      credential.discard(secret)
      return { error: unanswered(`${nameOf(call, node)}: getting the credentials failed`, cause, progress) }
    }
    if (!node.startsWith("http")) throw new TypeError(`the node "${node || "/"}" is only a path: outside a browser, give its whole URL`)
    const attempt = { node, call, path: this.#path(call, value), headers: headersOf(call, value), watchdog, timeoutMs }
    const endProbes = this.#probeDuringUpload(attempt, progress)
    try {
      const dispatcher = this.#dispatcher(node, call)
      const response = await (dispatcher ? this.#dispatch(dispatcher, attempt) : this.#fetch(attempt))
      if (response?.ok && isForeign(response, call)) return { response, error: foreign(response, nameOf(call, node)) }
      if (!response || isSuccess(response)) return { response }
      const problem: Problem = parseProblem(await response.clone().text())
      progress.isOutcomeUnknown ||= !isRead(call.method) && leavesOutcomeUnknown(response.status, problem.type)
      return { response, error: errorOf(response, problem, nameOf(call, node), progress.isOutcomeUnknown) }
    } catch (cause) {
      watchdog.end()
      call.signal?.throwIfAborted()
      hideLinks(cause)
      if (watchdog.hasFired) this.#noteTimeout(attempt, target, progress)
      progress.isOutcomeUnknown ||= !isRead(call.method) && !wasNotSent(cause)
      return { error: unanswered(nameOf(call, node), cause, progress) }
    } finally {
      endProbes?.()
    }
  }

  #path(call: Call, secret: string | undefined): string {
    let path = call.path
    if (/[?&]live=sse\b/.test(path) && !/[?&]heartbeat=/.test(path)) {
      path = withQuery(path, { heartbeat: Math.max(1, Math.floor(this.#timeoutMs / 2500)) })
    }
    if (!secret || !call.link) return path
    return withQuery(path, { link: URL.canParse(secret) ? (new URL(secret).searchParams.get("link") ?? undefined) : secret })
  }

  /** A GET needs `fetch` for its compression and its streamed body, and the application's own requests for their options. */
  #dispatcher(node: string, call: Call): Dispatcher | undefined {
    if (this.#needsFetch || this.#options.fetch || call.init || call.method === "GET") return undefined
    const dispatcher = dispatcherOfFetch()
    return dispatcher && (this.#protocol(node)?.dispatcher ?? dispatcher)
  }

  /** Aborting a request leaves an HTTP/2 connection in use, even a dead one. The application's own `fetch` may have its own pool. */
  #protocol(node: string): ReturnType<typeof withoutHttp2> | undefined {
    return this.#failedNodes.has(node) && node.startsWith("https:") && !this.#options.fetch ? withoutHttp2() : undefined
  }

  /** After a response that `fetch` would have handled itself, the client leaves all requests to that. */
  async #dispatch(dispatcher: Dispatcher, attempt: Attempt): Promise<Response | undefined> {
    const response = await dispatch(dispatcher, attempt)
    if (response && STATUSES_OF_FETCH.includes(response.status)) {
      this.#needsFetch = true
      return this.#fetch(attempt)
    }
    attempt.watchdog.end()
    const coding = response?.headers.get("content-encoding")
    if (!response?.body || !coding || coding === "identity") return response
    this.#needsFetch = true
    return buffered(withBody(response, response.body.pipeThrough(new DecompressionStream(coding as CompressionFormat))))
  }

  /** Returns nothing if the call's receiver has taken the response. */
  async #fetch({ node, call, path, headers, watchdog, timeoutMs }: Attempt): Promise<Response | undefined> {
    const { method, body, receiver } = call
    const init = { ...this.#protocol(node), ...call.init, ...redirectsOf(call), method, headers: spreadable(headers), body, signal: watchdog.signal }
    const response = await watchdog.limit(timeoutMs + extraTimeMs(call), (this.#options.fetch ?? fetch)(node + path, init))
    if (receiver && response.ok && response.body) {
      const reader = response.body.getReader()
      const isReceived = receiver.begin(response.status, response.headers.get("content-type"))
      await watchdog.limitReading(timeoutMs, reader, isReceived ? receive(reader, receiver) : reader.cancel())
      watchdog.end()
      return isReceived ? undefined : response
    }
    const watched = this.#watch(response, watchdog, timeoutMs, node)
    return call.isStreamed && isSuccess(response) ? watched : buffered(watched)
  }

  /** The same response with a body that fails once it is silent. */
  #watch(response: Response, watchdog: Watchdog, timeoutMs: number, node: string): Response {
    if (!response.body || response.headers.get("content-length") === "0") {
      watchdog.end()
      return response
    }
    const reader = response.body.getReader()
    const pull = async (output: ReadableStreamDefaultController<Uint8Array>) => {
      try {
        const { done, value } = await watchdog.limitReading(timeoutMs, reader, reader.read())
        if (!done) return output.enqueue(value)
        watchdog.end()
        output.close()
      } catch (cause) {
        watchdog.end()
        if (watchdog.signal.aborted && !watchdog.hasFired) throw cause
        hideLinks(cause)
        this.nodes.leave(node)
        this.#failedNodes.add(node)
        throw new WeirError("unavailable", `the response of ${node} broke off: ${describe(cause)}`, { cause })
      }
    }
    const cancel = (reason: unknown) => {
      watchdog.end()
      return reader.cancel(reason)
    }
    return withBody(response, new ReadableStream({ pull, cancel }, { highWaterMark: 0 }))
  }
}

function dispatch(dispatcher: Dispatcher, { node, call, path, headers, watchdog, timeoutMs }: Attempt): Promise<Response | undefined> {
  // Both parts are percent-encoded already.
  const url = node + path
  const pathStart = url.indexOf("/", "https://".length)
  const write = { origin: url.slice(0, pathStart), path: url.slice(pathStart), method: call.method, headers, body: call.body }
  return new Exchange(dispatcher, write, call.receiver).finish(watchdog, timeoutMs + uploadMs(call), timeoutMs)
}

async function receive(reader: ReadableStreamDefaultReader<Uint8Array>, receiver: Receiver): Promise<void> {
  for (;;) {
    const { done, value } = await reader.read()
    if (done) return
    receiver.add(value)
  }
}

function headersOf(call: Call, secret: string | undefined): Record<string, string> {
  // `Headers` trims values and refuses invalid ones, but is slow. The application's own names have passed it already.
  const isPlain = /^[\x21-\x7e]*$/.test(Object.values(call.headers ?? {}).join(""))
  const headers = isPlain ? { ...call.headers } : Object.fromEntries(new Headers(call.headers))
  if (!secret || call.link) return headers
  // The message of `Headers` would quote the token.
  if (!/^[\x20-\x7e]+$/.test(secret.trim())) throw new TypeError("the token must consist of printable ASCII characters")
  headers.authorization = `Bearer ${secret.trim()}`
  return headers
}

/**
 * `{ ...init.headers }` finds nothing in plain `Headers`, so a custom `fetch` would make a write unconditional. The token and the
 * content type stay out, as such a `fetch` may set them in another spelling, and would then send both.
 */
function spreadable(fields: Record<string, string>): Headers {
  const ofProtocol = Object.entries(fields).filter(([name]) => PROTOCOL_HEADER.test(name))
  return Object.assign(new Headers(fields), Object.fromEntries(ofProtocol))
}

/** After a 301 or 302, `fetch` would turn a POST into a GET, whose success looks like the append's. */
function redirectsOf({ method, receiver }: Call): RequestInit {
  if (isRead(method)) return {}
  return receiver ? withoutRedirects() : { redirect: "manual" }
}

/** It leaves out the query, which may have a link. */
function nameOf({ method, path }: Call, node: string): string {
  return `${method} ${node}${path.split("?")[0]}`
}

function isSuccess({ ok, status }: Response): boolean {
  return ok || status === 304
}

/** Whether a write got some server's page, or the response to a read. Weir acknowledges without a body, but a gateway may add one. */
function isForeign(response: Response, { method, init, receiver }: Call): boolean {
  if (isRead(method) || init || receiver || !hasBody(response)) return false
  return !response.headers.has("stream-next-offset") || response.headers.has("stream-up-to-date")
}

function foreign({ status, headers }: Response, what: string): WeirError {
  const message = `${what}: the response is no acknowledgement: check that the URL points to Weir, and that a custom fetch passes its options on`
  return new WeirError("unknown", message, { status, headers, isOutcomeUnknown: true })
}

function hasBody({ body, headers }: Response): boolean {
  return Boolean(body) && headers.get("content-length") !== "0"
}

function extraTimeMs(call: Call): number {
  return /[?&]live=long-poll\b/.test(call.path) ? LONG_POLL_MS : uploadMs(call)
}

async function buffered(response: Response): Promise<Response> {
  if (!hasBody(response)) return response
  const bytes = await response.arrayBuffer()
  return withBody(response, bytes.byteLength > 0 ? bytes : null)
}

function withBody(response: Response, body: BodyInit | null): Response {
  // A browser gives a response with one of these statuses an empty body, and refuses to make one.
  const other = new Response(STATUSES_WITHOUT_BODY.includes(response.status) ? null : body, response)
  return Object.defineProperty(other, "url", { value: response.url })
}

function unanswered(what: string, cause: unknown, { isOutcomeUnknown }: Progress): WeirError {
  const type = isOutcomeUnknown ? "outcome-unknown" : "unavailable"
  return new WeirError(type, `${what}: ${describe(cause)}`, { isOutcomeUnknown, cause })
}

/** Node.js says only "fetch failed", and has the reason in the cause. */
function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  return error.cause instanceof Error && error.cause.message ? error.cause.message : error.message
}
