// Finds out whether requests leave the process with no other credentials than the client's token. A replaced `fetch` or an
// interceptor may add those of the current user. But frameworks and tracers replace it too, and their writers should stay fast.
import { builtin, isNativeFetch } from "./runtime.ts"

/** Those of the package, of `fetch` and of tracers. Any other may name a user to a gateway. */
const ANONYMOUS_HEADER = new RegExp(
  "^((stream|weir|accept|content|sec-fetch|x-b3|x-datadog)-.*|accept|cache-control|connection|host|pragma|user-agent|" +
    "b3|baggage|newrelic|sentry-trace|traceparent|tracestate|x-amzn-trace-id|x-cloud-trace-context|x-request-id|x-vercel-id)$",
)
/** Node.js and Bun report each request here, after all wrappers and interceptors. */
const CHANNEL = "undici:request:create"
const STREAMS = "/v1/stream/"

export interface SentRequest {
  origin: string | URL
  path: string
  /** Names and values in turn. */
  headers: unknown
}

type Listener = (message: { request: SentRequest }) => void
type Channels = Record<"subscribe" | "unsubscribe", (name: string, listener: Listener) => void>

/** The lists that collect requests, by path. */
const watches = new Map<string, Set<SentRequest[]>>()

const onRequest: Listener = ({ request }) => {
  for (const requests of watches.get(request.path.slice(request.path.indexOf(STREAMS))) ?? []) requests.push(request)
}

/** Collects the process's requests to a stream's path, until the result is called. */
export function collectRequests(path: string): () => SentRequest[] {
  const channels = builtin<Channels>("node:diagnostics_channel")
  const requests: SentRequest[] = []
  const lists = watches.get(path) ?? new Set()
  if (watches.size === 0) channels?.subscribe(CHANNEL, onRequest)
  watches.set(path, lists.add(requests))
  return () => {
    lists.delete(requests)
    if (lists.size === 0) watches.delete(path)
    if (watches.size === 0) channels?.unsubscribe(CHANNEL, onRequest)
    return requests
  }
}

/** Where no request can be seen, only the runtime's own `fetch` is known to add nothing. */
export function haveOnlyToken(requests: SentRequest[], urls: string[], token: string | undefined): boolean {
  if (requests.length === 0) return isNativeFetch()
  const expected = JSON.stringify(token ? [["authorization", `Bearer ${token.trim()}`]] : [])
  return requests.every((request) => urls.includes(urlOf(request)) && JSON.stringify(credentialsOf(request)) === expected)
}

/** A request to a proxy has the whole URL as its path. */
function urlOf({ origin, path }: SentRequest): string {
  return path.startsWith("/") ? String(origin).replace(/\/$/, "") + path : path
}

function credentialsOf({ headers }: SentRequest): [string, unknown][] | undefined {
  if (!Array.isArray(headers)) return undefined
  const fields = headers.flatMap((name, index): [string, unknown][] => (index % 2 ? [] : [[String(name).toLowerCase(), headers[index + 1]]]))
  return fields.filter(([name]) => !ANONYMOUS_HEADER.test(name))
}
