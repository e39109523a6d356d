// What differs between Node.js, Deno, Bun, browsers and edge runtimes.

export type Timer = ReturnType<typeof setTimeout>

/** Timers may fire this much too early. */
export const TIMER_ERROR_MS = 1

/** The connection pool of undici, which is the `fetch` of Node.js. */
export interface Dispatcher {
  dispatch(options: object, handler: unknown): boolean
}

const GLOBAL_DISPATCHER = Symbol.for("undici.globalDispatcher.2")
const OLDER_GLOBAL_DISPATCHER = Symbol.for("undici.globalDispatcher.1")
const FIRST_UNDICI_WITH_NEW_DISPATCHER = 8

const runtime = globalThis as {
  [GLOBAL_DISPATCHER]?: Dispatcher
  [OLDER_GLOBAL_DISPATCHER]?: Dispatcher
  Deno?: { unrefTimer?(timer: Timer): void; createHttpClient?(options: object): unknown }
  process?: { versions?: { undici?: string }; getBuiltinModule?(name: string): unknown }
  setImmediate?(callback: () => void): unknown
}

/** One for the process, as it holds a pool of connections. */
let denoClient: unknown
/** The global `fetch` when it was last examined. */
let examined: { fetch: unknown; isOfNode: boolean } | undefined

const undiciVersion = parseInt(runtime.process?.versions?.undici || "0")

/** Whether timers, requests and signals belong to one incoming request and end with it, as on Cloudflare and on Vercel's edge. */
export function isolatesRequests(): boolean {
  return "WebSocketPair" in globalThis || "EdgeRuntime" in globalThis
}

/** A module of Node.js, where the runtime has it. Bundlers for browsers would stumble over an import. */
export function builtin<Module>(name: string): Module | undefined {
  return isolatesRequests() ? undefined : (runtime.process?.getBuiltinModule?.(name) as Module | undefined)
}

type Run = <T>(work: () => T) => T

/** Returns a function that runs work in the current async context, if the runtime has such. */
export function captureContext(): Run {
  return builtin<{ AsyncLocalStorage: { snapshot?(): Run } }>("node:async_hooks")?.AsyncLocalStorage.snapshot?.() ?? ((work) => work())
}

/** Whether the global `fetch` is that of a browser, of Bun or of Deno, which writes it in JavaScript. */
export function isNativeFetch(): boolean {
  const source = Function.prototype.toString.call(fetch)
  if (runtime.Deno) return /\blazyFetch\(\)|\bwebidl\.requiredArguments\(/.test(source)
  // A bound function has the same source in Bun.
  return fetch.name === "fetch" && /^function fetch\(\) \{\s*\[native code\]/.test(source)
}

/** Runs a function once the work at hand is done, without the delay of a timer. */
export function afterThisTurn(callback: () => void): void {
  if (!isolatesRequests() && runtime.setImmediate) runtime.setImmediate(callback)
  else queueMicrotask(callback)
}

/** Lets the process exit although the timer is set. */
export function unref(timer: Timer): void {
  const { unref } = timer as { unref?: () => void }
  if (unref) unref.call(timer)
  else runtime.Deno?.unrefTimer?.(timer)
}

/** The cheapest way for a call to follow no redirect. With any other, undici copies the request. Edge runtimes lack "error". */
export function withoutRedirects(): RequestInit {
  return undiciVersion > 0 && !isolatesRequests() ? { redirect: "error", window: null } : { redirect: "manual" }
}

/** The options that make the global `fetch` use HTTP/1.1, where it has such. They keep the process's proxy and certificates. */
export function withoutHttp2(): { client?: unknown; dispatcher?: Dispatcher } {
  if (runtime.Deno) {
    denoClient ??= runtime.Deno.createHttpClient?.({ http2: false })
    return { client: denoClient }
  }
  const pool = runtime[GLOBAL_DISPATCHER]
  if (!pool || !hasNewDispatcher()) return {}
  const dispatcher: Dispatcher = { dispatch: (options, handler) => pool.dispatch({ ...options, allowH2: false }, handler) }
  return { dispatcher }
}

/** That one uses HTTP/2, and has other callbacks. */
export function hasNewDispatcher(): boolean {
  return undiciVersion >= FIRST_UNDICI_WITH_NEW_DISPATCHER
}

/** What the global `fetch` sends its requests through, if it is that of Node.js. The application may replace either at any time. */
export function dispatcherOfFetch(): Dispatcher | undefined {
  if (examined?.fetch !== fetch) {
    // Only its source tells it from a replacement that was there before this module.
    examined = { fetch, isOfNode: Function.prototype.toString.call(fetch).includes("internal/deps/undici/undici") }
    // Node.js creates the dispatcher when it loads undici, at the first use of one of its classes.
    void new Headers()
  }
  return examined.isOfNode ? runtime[hasNewDispatcher() ? GLOBAL_DISPATCHER : OLDER_GLOBAL_DISPATCHER] : undefined
}
