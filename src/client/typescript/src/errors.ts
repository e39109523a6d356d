import { isWorthRepeating } from "./repeat.ts"

export const PROBLEM_TYPE = "application/problem+json"
/** Has the type of a problem whose body is left out, as in a response to HEAD. */
const PROBLEM_HEADER = "weir-problem"
const PROBLEM_PREFIX = "urn:weir:problem:"

/** The type of a response that names no problem, such as a proxy's. Only Weir's own word counts for the state of a stream. */
const TYPE_OF_STATUS: Record<number, string> = {
  401: "login-needed",
  403: "forbidden",
  429: "overloaded",
  502: "unavailable",
  503: "unavailable",
  504: "unavailable",
}

const MISSING = ["stream-not-found", "stream-gone"]

interface Details {
  status?: number
  headers?: Headers
  isOutcomeUnknown?: boolean
  abandoned?: boolean
  cause?: unknown
}

type ResponseHead = Pick<Response, "status" | "headers">

/** A request was refused, or got no response. */
export class WeirError extends Error {
  override name = "WeirError"
  /** The problem's type without its prefix, such as `stream-closed`. Weir's reference lists them all. */
  readonly type: string
  /** 0 without a response. */
  readonly status: number
  readonly headers: Headers
  /** Whether the write may have taken effect all the same, as an attempt got no response. */
  readonly isOutcomeUnknown: boolean
  /** For a writer's `stream-closed`: whether the writer timeout has closed the stream, rather than a request. */
  readonly abandoned: boolean

  constructor(type: string, message: string, { status, headers, isOutcomeUnknown, abandoned, cause }: Details = {}) {
    super(message, cause === undefined ? undefined : { cause })
    this.type = type
    this.status = status ?? 0
    this.headers = headers ?? new Headers()
    this.isOutcomeUnknown = isOutcomeUnknown ?? false
    this.abandoned = abandoned ?? false
  }
}

/**
 * - `trimmed`: messages that the reader lacks were dropped.
 * - `replaced`: the stream was created again, the cluster was restored or recovered, or the offset is another stream's.
 * - `deleted`: the stream is gone, and the reader waits for the next one.
 * - `snapshot-trimmed`: the stream has lost its beginning, and has no snapshot that makes up for it.
 */
export type RestartReason = "trimmed" | "replaced" | "deleted" | "snapshot-trimmed"

/** A reader cannot continue. Discard what it has built from the stream, and start again. */
export class RestartError extends WeirError {
  override name = "RestartError"
  readonly reason: RestartReason

  constructor(reason: RestartReason, stream: string, cause?: WeirError) {
    const details = { status: cause?.status, headers: cause?.headers, cause }
    super(cause?.type ?? "offset-trimmed", `the reader of ${stream} must start again: ${reason}`, details)
    this.reason = reason
  }
}

/** The type and the explanation of an error response. */
export interface Problem {
  /** Absent unless Weir itself has named one. */
  type?: string
  detail: string
}

export function parseProblem(body: string): Problem {
  try {
    const { type, detail, error } = JSON.parse(body)
    if (typeof type === "string" && type.startsWith(PROBLEM_PREFIX)) {
      return { type: type.slice(PROBLEM_PREFIX.length), detail }
    }
    // Subscriptions have the protocol's format.
    if (typeof error?.code === "string") {
      return { type: error.code.toLowerCase().replaceAll("_", "-"), detail: error.message }
    }
  } catch {
    // A proxy's page is no JSON.
  }
  return { detail: body.slice(0, 200) }
}

/** Whether an error response is Weir's, and not a proxy's. */
export function isProblem(headers: Headers): boolean {
  return Boolean(headers.get("content-type")?.startsWith(PROBLEM_TYPE))
}

export function errorOf(response: ResponseHead, problem: Problem, what: string, isOutcomeUnknown: boolean): WeirError {
  const { status, headers } = response
  // A browser hides the status of a redirect.
  if (status < 400) return new WeirError("redirected", `${what} is redirected: set nodes to URLs that do not redirect`, { status, headers })
  const type = problem.type ?? headers.get(PROBLEM_HEADER) ?? TYPE_OF_STATUS[status] ?? "unknown"
  const message = `${what}: ${status} ${type}${problem.detail ? `: ${problem.detail}` : ""}`
  return new WeirError(type, message, { status, headers, isOutcomeUnknown })
}

/** Deno and Bun quote the URL in their errors, and with it a signed link, which lets every reader of a log read the stream. */
export function hideLinks(error: unknown): void {
  for (let depth = 0; error instanceof Error && depth < 3; depth++) {
    for (const field of ["message", "stack", "path"]) {
      const text: unknown = Reflect.get(error, field)
      if (typeof text === "string" && text.includes("link=")) Reflect.set(error, field, text.replace(/\blink=[^&\s)]+/g, "link=***"))
    }
    error = error.cause
  }
}

export function closedError(name: string, abandoned: boolean, refusal?: WeirError): WeirError {
  const message = abandoned ? `the stream ${name} was closed as abandoned: its writer timeout ran out` : `the stream ${name} is closed`
  const { headers, isOutcomeUnknown } = refusal ?? {}
  return new WeirError("stream-closed", message, { status: 409, headers, isOutcomeUnknown, abandoned })
}

/** Awaits work for a page. Express, Fastify and Koa send an error's status, and the page would take Weir's 401 for its own, or a stranger's 200 for a success. */
export async function forPage<T>(work: Promise<T>): Promise<T> {
  try {
    return await work
  } catch (cause) {
    if (!(cause instanceof WeirError) || !misleadsPage(cause)) throw cause
    throw new WeirError(cause.type, cause.message, { status: 500, isOutcomeUnknown: cause.isOutcomeUnknown, cause })
  }
}

function misleadsPage({ status, type }: WeirError): boolean {
  return [401, 403].includes(status) || type === "producer-forbidden" || (status > 0 && status < 400)
}

export function hasType(error: unknown, ...types: string[]): error is WeirError {
  return error instanceof WeirError && types.includes(error.type)
}

export function isMissing(error: unknown): error is WeirError {
  return hasType(error, ...MISSING)
}

/** Whether the same request may succeed later. */
export function isTransient(error: unknown): boolean {
  if (error instanceof WeirError && isWorthRepeating(error.status, error.type)) return true
  return hasType(error, "unavailable", "outcome-unknown", "storage-full")
}
