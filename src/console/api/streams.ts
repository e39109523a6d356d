import { encodePath } from "../lib/url"
import { ApiError } from "./error"
import { type ApiRequest, type ApiResponse, eventual, jsonOf, type MaybeStale, readAvailable, send } from "./http"
import { formatOffset, noteOffset, parseOffset } from "./offset"

/** A stream in a list. Its totals leave out what a fork inherited. */
export interface StreamEntry {
  name: string
  content_type: string
  next_offset: string
  closed: boolean
  total_bytes: number
  message_count: number
  created_at: string
  updated_at: string
  expires_at?: string
  forked_from?: string
  fork_offset?: string
}

export interface StreamList {
  streams: StreamEntry[]
  prefixes?: string[]
  more: boolean
  /** The `after` of the next page by last update. */
  next?: string
}

/** One incarnation of a stream. */
export interface StreamRef {
  name: string
  incarnation?: string
  contentType: string
}

/** What HEAD says about a stream. */
export interface Stream extends StreamRef {
  earliest: number
  tail: number
  /** Where the latest snapshot begins. */
  snapshot?: number
  closed: boolean
  /** Whether its writer timeout has closed it. */
  abandoned: boolean
  writerTimeoutSeconds?: number
  ttlSeconds?: number
  retainBytes?: number
  retainSeconds?: number
}

/** Refuses names that would address another route: browsers resolve dot segments before the server sees them. */
export function streamPath(name: string): string {
  const segments = name.split("/")
  if (segments.some((segment) => ["", ".", ".."].includes(segment))) {
    throw new Error("A stream’s name cannot have an empty, “.” or “..” segment.")
  }
  if (segments[0] === "__ds") throw new Error("Names below __ds are reserved.")
  // Below a root, a plain `__ds` would address its subscriptions instead.
  return `v1/stream/${encodePath(name).replaceAll("/__ds", "/%5F_ds")}`
}

/** Lists one level of names. Before cluster version 5 the server knows no levels, and the list is flat. */
export async function listStreams(
  query: { prefix: string; after?: string; limit?: number },
  signal: AbortSignal,
): Promise<MaybeStale<StreamList>> {
  const list = (delimiter?: string) =>
    readAvailable({ path: "v1/streams", query: { limit: 50, ...query, delimiter } }, jsonOf<StreamList>, signal)
  try {
    return await list("/")
  } catch (error) {
    if (ApiError.from(error).code !== "unsupported-feature") throw error
    return list()
  }
}

/** The largest page of all streams below the prefix, by name. */
export function listAllLevels(
  query: { prefix: string; after?: string },
  signal: AbortSignal,
): Promise<MaybeStale<StreamList>> {
  return readAvailable({ path: "v1/streams", query: { ...query, limit: 1000 } }, jsonOf<StreamList>, signal)
}

/** All streams below the prefix, the newest first. The server visits each of them, and refuses if they are too many. */
export function listByUpdate(
  query: { prefix: string; after?: string },
  signal: AbortSignal,
): Promise<MaybeStale<StreamList>> {
  return readAvailable(
    { path: "v1/streams", query: { ...query, order: "updated", limit: 50 } },
    jsonOf<StreamList>,
    signal,
  )
}

export function listForks(name: string, signal: AbortSignal): Promise<MaybeStale<StreamList>> {
  return readAvailable({ path: "v1/streams", query: { forked_from: name, limit: 50 } }, jsonOf<StreamList>, signal)
}

export async function getStreamEntry(name: string, signal: AbortSignal): Promise<StreamEntry | undefined> {
  const response = await send(eventual({ path: "v1/streams", query: { prefix: name, limit: 1 } }), signal)
  return jsonOf<StreamList>(response).streams.find((entry) => entry.name === name)
}

export function headStream(name: string, signal: AbortSignal): Promise<MaybeStale<Stream>> {
  const parse = ({ headers }: ApiResponse): Stream => {
    const number = (header: string) => (headers.has(header) ? Number(headers.get(header)) : undefined)
    const snapshot = headers.get("Stream-Snapshot-Offset")
    const incarnation = headers.get("Stream-Incarnation") ?? undefined
    return {
      name,
      incarnation,
      contentType: headers.get("Content-Type") ?? "application/octet-stream",
      earliest: parseOffset(headers.get("Stream-Earliest-Offset") ?? "0"),
      tail: noteOffset({ name, incarnation }, headers.get("Stream-Next-Offset") ?? ""),
      snapshot: snapshot === null ? undefined : parseOffset(snapshot),
      closed: headers.has("Stream-Closed"),
      abandoned: headers.has("Weir-Abandoned"),
      writerTimeoutSeconds: number("Weir-Writer-Timeout"),
      ttlSeconds: number("Stream-TTL"),
      retainBytes: number("Weir-Retain-Bytes"),
      retainSeconds: number("Weir-Retain-Seconds"),
    }
  }
  return readAvailable({ method: "HEAD", path: streamPath(name) }, parse, signal)
}

const put = (name: string, headers: ApiRequest["headers"]): ApiRequest => ({
  method: "PUT",
  path: streamPath(name),
  headers: { ...headers, "If-None-Match": "*" },
})

export const createStream = (name: string, contentType: string, ttlSeconds?: number): ApiRequest =>
  put(name, { "Content-Type": contentType, "Stream-TTL": ttlSeconds?.toString() })

export const forkStream = (source: StreamRef, name: string, offset?: string): ApiRequest =>
  put(name, {
    "Stream-Forked-From": `/${streamPath(source.name)}`,
    "Stream-Fork-Offset": offset,
  })

/** The precondition keeps a write from reaching a stream that was re-created while its dialog was open. */
const write = (method: "POST" | "DELETE", stream: StreamRef, headers?: ApiRequest["headers"]): ApiRequest => ({
  method,
  path: streamPath(stream.name),
  headers: { ...headers, "Stream-Incarnation": stream.incarnation },
})

export const appendToStream = (stream: Stream, body: ApiRequest["body"], isSnapshot: boolean): ApiRequest => ({
  ...write("POST", stream, {
    "Content-Type": stream.contentType,
    ...(isSnapshot && { "Weir-Snapshot": "true", "Stream-Expected-Offset": formatOffset(stream, stream.tail) }),
  }),
  body,
})

export const closeStream = (stream: StreamRef): ApiRequest => write("POST", stream, { "Stream-Closed": "true" })

export const trimStream = (stream: StreamRef, offset: string): ApiRequest =>
  write("POST", stream, { "Weir-Trim-Before": offset })

export const deleteStream = (stream: StreamRef): ApiRequest => write("DELETE", stream)

/** Sends a write. Before cluster version 5 only reads have preconditions, so a HEAD checks the incarnation there. */
export async function sendWrite(request: ApiRequest): Promise<ApiResponse> {
  const { "Stream-Incarnation": incarnation, ...headers } = request.headers ?? {}
  try {
    return await send(request)
  } catch (error) {
    if (!incarnation || ApiError.from(error).code !== "unsupported-condition") throw error
    await send({ method: "HEAD", path: request.path, headers: { "Stream-Incarnation": incarnation } })
    return send({ ...request, headers })
  }
}
