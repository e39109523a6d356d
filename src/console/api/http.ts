import { type Params, queryString } from "../lib/url"
import { ApiError } from "./error"
import { currentToken } from "./token"

const TIMEOUT_MS = 30_000
const QUORUM_TIMEOUT_MS = 2500

/** A request as data, so that it can be sent or shown as a curl command. */
export interface ApiRequest {
  method?: "HEAD" | "PUT" | "POST" | "DELETE"
  /** Relative, so that the console also works below a proxy's path. */
  path: string
  query?: Params
  headers?: Record<string, string | undefined>
  body?: string | Uint8Array<ArrayBuffer>
  timeoutMs?: number
}

export interface ApiResponse {
  headers: Headers
  body: Uint8Array
}

export const headersOf = ({ headers = {} }: ApiRequest): [string, string][] =>
  Object.entries(headers).filter((entry): entry is [string, string] => entry[1] !== undefined)

export const post = (path: string, body: object = {}): ApiRequest => ({
  method: "POST",
  path,
  headers: { "Content-Type": "application/json" },
  body: JSON.stringify(body),
})

/** Sends a request with the viewer's token. Throws an `ApiError` unless the response is 2xx. */
export async function send(request: ApiRequest, signal?: AbortSignal, token = currentToken()): Promise<ApiResponse> {
  const { method, path, query, body, timeoutMs = TIMEOUT_MS } = request
  const headers = new Headers(headersOf(request))
  if (token) headers.set("Authorization", `Bearer ${token}`)
  const timeout = AbortSignal.timeout(timeoutMs)
  try {
    const response = await fetch(path + queryString(query), {
      method,
      headers,
      body,
      cache: "no-store",
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    })
    if (!response.ok) throw await ApiError.fromResponse(response)
    return { headers: response.headers, body: new Uint8Array(await response.arrayBuffer()) }
  } catch (error) {
    if (error instanceof ApiError || signal?.aborted) throw error
    const outcome = method && method !== "HEAD" ? " The request may or may not have taken effect." : ""
    throw new ApiError(0, "unreachable", `No response from ${location.host}.${outcome}`)
  }
}

export const textOf = ({ body }: ApiResponse): string => new TextDecoder().decode(body)

export const jsonOf = <T>(response: ApiResponse): T => JSON.parse(textOf(response)) as T

export const eventual = (request: ApiRequest): ApiRequest => ({
  ...request,
  query: { ...request.query, consistency: "eventual" },
})

/** `stale` is set if the value comes from this node's replicas, unconfirmed by a quorum. */
export type MaybeStale<T> = T & { stale: boolean }

/** Reads linearizably, and falls back to an eventual read if no quorum responds soon. */
export async function readAvailable<T>(
  request: ApiRequest,
  parse: (response: ApiResponse) => T,
  signal: AbortSignal,
): Promise<MaybeStale<T>> {
  try {
    return { ...parse(await send({ ...request, timeoutMs: QUORUM_TIMEOUT_MS }, signal)), stale: false }
  } catch (error) {
    if (!ApiError.from(error).transient) throw error
    return { ...parse(await send(eventual(request), signal)), stale: true }
  }
}
