// Lists and usage. Their fields have the names of the HTTP API.
import type { Connection } from "./connection.ts"
import { WeirError } from "./errors.ts"
import { withQuery, type Query } from "./names.ts"
import { UNCACHED } from "./read.ts"

export interface ListOptions {
  /** Matches text, so end it with a slash to list what is below a path: `users/4` would also match `users/42`. */
  prefix?: string
  /** By default by name. `updated` lists the most recently written streams first. */
  order?: "updated"
  /** Lists one level, and groups deeper names in `prefixes`. */
  delimiter?: "/"
  /** Lists the direct forks of this stream. */
  forkedFrom?: string
  /** The `next` of the previous page. */
  after?: string
  /** From 1 to 1,000. 100 by default. */
  limit?: number
  signal?: AbortSignal
}

export interface ListedStream {
  name: string
  content_type: string
  next_offset: string
  closed: boolean
  total_bytes: number
  message_count: number
  created_at: string
  updated_at: string
  ttl_seconds?: number
  expires_at?: string
  forked_from?: string
  fork_offset?: string
}

export interface StreamList {
  streams: ListedStream[]
  prefixes: string[]
  /** Present if there is another page. */
  next?: string
}

export interface Usage {
  prefix: string
  bytes: number
  streams: number
  max_bytes: number | null
  max_streams: number | null
  prefixes?: { prefix: string; bytes: number; streams: number }[]
  truncated: boolean
}

/** Weir's response always has the `field`. Without it, another server's JSON would pass for an empty list. */
export async function getJson<T>(connection: Connection, path: string, field: keyof T & string, query: Query, signal?: AbortSignal): Promise<T> {
  const response = await connection.call({ method: "GET", path: withQuery(path, query), signal, init: UNCACHED })
  const json = await response.json().catch(() => undefined)
  if (json?.[field] !== undefined) return json
  throw new WeirError("unknown", `the response for ${path} is not Weir's: check that the URL points to Weir`, response)
}

export async function list(connection: Connection, options: ListOptions): Promise<StreamList> {
  const { prefix, order, delimiter, after, limit, signal } = options
  const query = { prefix, order, delimiter, after, limit, forked_from: options.forkedFrom }
  const page = await getJson<Partial<StreamList> & { more: boolean }>(connection, "/v1/streams", "more", query, signal)
  const { streams = [], prefixes = [] } = page
  if (!page.more) return { streams, prefixes }
  return { streams, prefixes, next: page.next ?? greater(streams.at(-1)?.name ?? "", prefixes.at(-1) ?? "") }
}

/** Weir orders names by their UTF-8, and JavaScript by their UTF-16. */
function greater(one: string, other: string): string {
  const left = new TextEncoder().encode(one)
  const right = new TextEncoder().encode(other)
  const index = left.findIndex((byte, index) => byte !== right[index])
  return (left[index] ?? -1) > (right[index] ?? -1) ? one : other
}
