// What differs between Node.js, Deno, Bun, browsers and edge runtimes.

export type Timer = ReturnType<typeof setTimeout>

/** Timers may fire this much too early. */
export const TIMER_ERROR_MS = 1

/** The connection pool of undici, which is the `fetch` of Node.js. */
interface Dispatcher {
  dispatch(options: object, handler: unknown): boolean
}

const GLOBAL_DISPATCHER = Symbol.for("undici.globalDispatcher.2")
const FIRST_UNDICI_WITH_HTTP2 = 8

const runtime = globalThis as {
  [GLOBAL_DISPATCHER]?: Dispatcher
  Deno?: { unrefTimer?(timer: Timer): void; createHttpClient?(options: object): unknown }
  process?: { versions?: { undici?: string } }
  setImmediate?(callback: () => void): unknown
}

/** One for the process, as it holds a pool of connections. */
let denoClient: unknown

/** Whether timers, requests and signals belong to one incoming request and end with it, as on Cloudflare and on Vercel's edge. */
export function isolatesRequests(): boolean {
  return "WebSocketPair" in globalThis || "EdgeRuntime" in globalThis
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
export function withoutRedirects(): { redirect?: "error"; init?: RequestInit } {
  return undiciVersion() > 0 && !isolatesRequests() ? { redirect: "error", init: { window: null } } : {}
}

/** The options that make the global `fetch` use HTTP/1.1, where it has such. They keep the process's proxy and certificates. */
export function withoutHttp2(): object {
  if (runtime.Deno) {
    denoClient ??= runtime.Deno.createHttpClient?.({ http2: false })
    return { client: denoClient }
  }
  const pool = runtime[GLOBAL_DISPATCHER]
  if (!pool || undiciVersion() < FIRST_UNDICI_WITH_HTTP2) return {}
  const dispatcher: Dispatcher = { dispatch: (options, handler) => pool.dispatch({ ...options, allowH2: false }, handler) }
  return { dispatcher }
}

function undiciVersion(): number {
  return parseInt(runtime.process?.versions?.undici || "0")
}
