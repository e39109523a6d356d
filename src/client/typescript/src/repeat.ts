// Decides which requests may be sent again.
import { Detour } from "./nodes.ts"

/** Errors of Node.js and Bun that mean that no connection was made. A browser does not tell. */
const NOT_CONNECTED = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "UND_ERR_CONNECT_TIMEOUT", "ConnectionRefused"]
/** Deno has only a message for that. */
const NOT_CONNECTED_IN_DENO = "client error (Connect)"
/** Any other 5xx counts as 500 (RFC 9110, section 15), such as the 521 of a CDN whose origin is down. */
const FINAL_SERVER_ERRORS = [501, 505, 507]

/** The codes and messages with which Node.js, Bun and Deno refuse a server's certificate, its protocol or its redirects. */
const PERMANENT = /CERT|UNABLE_TO_VERIFY|WRONG_VERSION_NUMBER|invalid peer certificate|redirect count exceeded|TooManyRedirects|number of redirects/

/** What the attempts of one request have in common. */
export class Progress {
  readonly beganAt = performance.now()
  readonly detour: Detour
  failures = 0
  timeouts = 0
  /** The time for uploads that does not count against `retryForMs`. */
  uploadMs = 0
  isOutcomeUnknown = false
  /** Whether the last failure has led to a new token. */
  wasRenewed = false

  constructor(detour = new Detour()) {
    this.detour = detour
  }
}

/** Whether a request does no harm if it takes effect twice. */
export function isRepeatable(method: string, headers: Record<string, string>, hasBody: boolean): boolean {
  switch (method) {
    case "PUT":
      // Its repetition would be refused because of the first attempt.
      return !("if-none-match" in headers)
    case "DELETE":
      // Another stream may have the name by then.
      return "stream-incarnation" in headers
    case "POST":
      return isIdempotentPost(headers, hasBody) && !needsIncarnation(method, headers, hasBody)
    default:
      return isRead(method)
  }
}

/** Whether a POST could be repeated, except that another stream may have the name by then. */
export function needsIncarnation(method: string, headers: Record<string, string>, hasBody: boolean): boolean {
  if (method !== "POST" || "stream-incarnation" in headers) return false
  // A new stream refuses a producer's later appends, as a gap.
  return isIdempotentPost(headers, hasBody) && (headers["producer-seq"] ?? "0") === "0"
}

function isIdempotentPost(headers: Record<string, string>, hasBody: boolean): boolean {
  if ("producer-id" in headers) return true
  if ("weir-trim-before" in headers) return headers["weir-trim-before"] !== "now"
  return !hasBody && ("stream-closed" in headers || "weir-keep-alive" in headers)
}

export function isRead(method: string): boolean {
  return ["GET", "HEAD", "OPTIONS"].includes(method)
}

/** Whether another attempt may succeed after this response. `type` is absent in a proxy's. */
export function isWorthRepeating(status: number, type: string | undefined): boolean {
  if (status < 500) return status === 408 || status === 429
  return !FINAL_SERVER_ERRORS.includes(status) && type !== "data-damaged"
}

/** Whether a write may have taken effect in spite of this error response. */
export function leavesOutcomeUnknown(status: number, type: string | undefined): boolean {
  return status >= 500 && !["unavailable", "storage-full"].includes(type ?? "")
}

export function wasNotSent(error: unknown): boolean {
  const { cause } = (error ?? {}) as { cause?: unknown }
  return [error, cause].some((each) => {
    const { code = "", message } = (each ?? {}) as { code?: string; message?: unknown }
    return NOT_CONNECTED.includes(code) || String(message).includes(NOT_CONNECTED_IN_DENO)
  })
}

/** Whether a request has failed for a cause that only another configuration removes. A browser does not tell. */
export function isPermanent(error: Error): boolean {
  let { cause } = error
  for (let depth = 0; cause instanceof Error && depth < 3; depth++) {
    if (PERMANENT.test(`${(cause as { code?: string }).code} ${cause.message}`)) return true
    cause = cause.cause
  }
  return false
}

/** `Retry-After` in milliseconds, or 0. A proxy may send a date. */
export function retryAfterMs(headers: Headers): number {
  const value = headers.get("retry-after") ?? "0"
  const ms = /^\d+$/.test(value) ? Number(value) * 1000 : Date.parse(value) - Date.now()
  return ms > 0 ? ms : 0
}
