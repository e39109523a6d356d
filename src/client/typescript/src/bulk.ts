// The format of a bulk request, in which each item stands for one request to a stream.
import type { Call } from "./connection.ts"
import type { Receiver } from "./dispatch.ts"
import { errorOf, parseProblem, PROBLEM_TYPE, WeirError } from "./errors.ts"
import { concat, toBase64, type Encoded } from "./messages.ts"
import { defined, streamPath, type Query } from "./names.ts"
import { leavesOutcomeUnknown, type Progress } from "./repeat.ts"

export const MAX_ITEMS = 1000
/** In characters, each of which takes up to three of the 1 MiB that a request may have. */
export const MAX_REQUEST_SIZE = 340_000
const LINE_FEED = 10

const decoder = new TextDecoder()

/** What many items have in common. It is encoded only once. */
export class Template {
  readonly method: "POST" | "GET" | "HEAD"
  readonly stream: string
  readonly headers: Record<string, string>
  /** The JSON of an item, up to the end of its last header. */
  readonly prefix: string

  constructor(method: "POST" | "GET" | "HEAD", stream: string, headers: Query) {
    this.method = method
    this.stream = stream
    this.headers = defined(headers)
    const item = { stream, method: method === "POST" ? undefined : method, headers: this.headers }
    this.prefix = JSON.stringify(item).slice(0, -"}}".length)
  }
}

export interface Item {
  template: Template
  /** The `Producer-Seq`, for a template with the other producer headers. */
  sequence?: number
  body?: Encoded
}

/** The response to an item. */
export interface Result {
  status: number
  headers?: Record<string, string>
  problem?: unknown
}

/** A result, with the index of its item. */
export type Line = Result & { item: number }

export function encodeItem({ template, sequence, body }: Item): string {
  const start = sequence === undefined ? template.prefix : `${template.prefix},"producer-seq":${sequence}`
  if (body === undefined) return `${start}}}`
  return typeof body === "string" ? `${start}},"json":${body}}` : `${start}},"base64":"${toBase64(body)}"}`
}

/** The request that an item stands for. */
export function singleCall({ template, sequence, body }: Item): Call {
  const headers = defined({ ...template.headers, "producer-seq": sequence })
  return { method: template.method, path: streamPath(template.stream), headers, body }
}

/** Divides values into as few requests as the limits allow. */
export function inRequests<T>(values: T[], sizeOf: (value: T) => number): T[][] {
  const requests: T[][] = []
  let room = 0
  for (const value of values) {
    const size = sizeOf(value)
    const last = requests.at(-1)
    if (last && last.length < MAX_ITEMS && size <= room) {
      last.push(value)
      room -= size
    } else {
      requests.push([value])
      room = MAX_REQUEST_SIZE - size
    }
  }
  return requests
}

/** The request for encoded items. If the response is the route's, it reports that, and then each result as it arrives. */
export function bulkCall(items: string[], onRoute: () => void, onLine: (line: Line) => void): Call {
  return {
    method: "POST",
    path: "/v1/bulk",
    headers: { "content-type": "application/json" },
    body: `[${items.join(",")}]`,
    receiver: lineReceiver(onRoute, onLine),
  }
}

function lineReceiver(onRoute: () => void, onLine: (line: Line) => void): Receiver {
  let unfinished: Uint8Array[] = []
  return {
    begin(status, contentType) {
      // An earlier attempt may have broken off within a line.
      unfinished = []
      const hasResults = status >= 200 && status < 300 && Boolean(contentType?.startsWith("application/x-ndjson"))
      if (hasResults) onRoute()
      return hasResults
    },
    add(piece) {
      const end = piece.lastIndexOf(LINE_FEED) + 1
      if (end === 0) return void unfinished.push(piece)
      const bytes = unfinished.length > 0 ? concat([...unfinished, piece.subarray(0, end)]) : piece.subarray(0, end)
      unfinished = end < piece.length ? [piece.subarray(end)] : []
      for (const line of decoder.decode(bytes).split("\n")) {
        if (line) onLine(JSON.parse(line))
      }
    },
  }
}

/** The error that the single request would have had. Notes in `progress` if it leaves the outcome unknown. */
export function errorOfResult(result: Result, { method, stream }: Template, node: string, progress: Progress): WeirError {
  const { status } = result
  const headers = new Headers({ ...result.headers, "content-type": PROBLEM_TYPE })
  const problem = parseProblem(result.problem ? JSON.stringify(result.problem) : "")
  progress.isOutcomeUnknown ||= method === "POST" && leavesOutcomeUnknown(status, problem.type)
  return errorOf({ status, headers }, problem, `${method} ${node}${streamPath(stream)}`, progress.isOutcomeUnknown)
}

/** The error of an item that has no result. Without a `failure` of its request, the response has ended too early. */
export function errorWithoutResult(failure: WeirError | undefined, { stream }: Template, { isOutcomeUnknown }: Progress): WeirError {
  const { status, headers, cause, message = "the bulk response has no result" } = failure ?? {}
  const typeWithoutResponse = isOutcomeUnknown ? "outcome-unknown" : "unavailable"
  const type = failure?.status ? failure.type : typeWithoutResponse
  return new WeirError(type, `${stream}: ${message}`, { status, headers, cause, isOutcomeUnknown })
}
