// Writes of one request each.
import type { Calls, Connection } from "./connection.ts"
import { hasType, isMissing, WeirError } from "./errors.ts"
import { Encoder, formatOf, join, JSON_TYPE, type Encoded } from "./messages.ts"
import { defined, streamPath, type Query } from "./names.ts"
import { boundToLease, producerHeaders, producerOf, requireUnusedEpoch, type FenceOptions } from "./producer.ts"
import { positionOf, requireHead } from "./read.ts"

/** The `offset` is enough to continue a read. The `incarnation` keeps a write from reaching another stream of the same name. */
export interface Position {
  offset: string
  incarnation: string
}

export interface Conditions {
  /** Refuses the write with `incarnation-mismatch` if the stream was replaced. */
  incarnation?: string
  /** Refuses the write with `offset-mismatch` unless the stream ends there. `-1` is an empty stream. */
  expectedOffset?: string
  signal?: AbortSignal
}

export interface CreateOptions<T = unknown> {
  /** `application/json` by default. A fork has its source's. */
  contentType?: string
  /** Deletes the stream after this long without a read or a write. */
  ttlSeconds?: number
  expiresAt?: Date
  /** Closes the stream after this long without an append. A `Writer` keeps it open. */
  writerTimeoutSeconds?: number
  /** Gives the first writer this long to begin, before the writer timeout applies. */
  startTimeoutSeconds?: number
  retainBytes?: number
  retainSeconds?: number
  /** Begins with the messages of another stream, up to an offset or to its tail. `subOffset` adds so many JSON messages, or else bytes. */
  fork?: { source: string; offset?: string; subOffset?: number }
  /** The first messages. If the stream exists and began with others, `create` fails with `stream-exists`. */
  messages?: readonly T[]
  closed?: boolean
  /** Fails with `stream-exists` if the stream exists, even with the same options. */
  exclusive?: boolean
  signal?: AbortSignal
}

interface MessageOptions extends Conditions, FenceOptions {
  /** A later append to the stream with the same key stores nothing, whatever its messages. So it may be repeated after a crash. */
  key?: string
  /** The stream's. `application/json` by default. */
  contentType?: string
  /** Marks the messages as the stream's snapshot. `expectedOffset` must be the offset up to which they sum up the stream. */
  snapshot?: boolean
  /** Closes the stream in the same step. */
  close?: boolean
}

export type AppendOptions = MessageOptions & ({ snapshot?: false } | { expectedOffset: string })

export function bodyOf(contentType: string, messages: readonly unknown[]): Encoded | undefined {
  if (!Array.isArray(messages)) throw new TypeError("messages must be an array")
  const format = formatOf(contentType)
  const encoder = new Encoder(format)
  const encoded = Array.from(messages, (message) => encoder.encode(message))
  const rest = encoder.finish()
  if (rest.length > 0) encoded.push(rest)
  return join(format, encoded)
}

export function conditionHeaders({ incarnation, expectedOffset }: Conditions): Query {
  return { "stream-incarnation": incarnation, "stream-expected-offset": expectedOffset }
}

export async function put(connection: Calls, name: string, options: CreateOptions): Promise<Response> {
  const { fork, signal } = options
  const contentType = options.contentType ?? JSON_TYPE
  const body = bodyOf(contentType, options.messages ?? [])
  const headers = defined({
    "content-type": fork && !body ? options.contentType : contentType,
    "stream-ttl": options.ttlSeconds,
    "stream-expires-at": options.expiresAt?.toISOString(),
    "weir-writer-timeout": options.writerTimeoutSeconds,
    "weir-start-timeout": options.startTimeoutSeconds,
    "weir-retain-bytes": options.retainBytes,
    "weir-retain-seconds": options.retainSeconds,
    "stream-forked-from": fork && streamPath(fork.source),
    "stream-fork-offset": fork?.offset,
    "stream-fork-sub-offset": fork?.subOffset,
    "stream-closed": options.closed,
    "if-none-match": options.exclusive ? "*" : undefined,
  })
  try {
    return await connection.call({ method: "PUT", path: streamPath(name), headers, body, signal, isIdempotent: true })
  } catch (error) {
    throw options.exclusive && hasType(error, "precondition-failed", "stream-exists") ? existsError(name, error) : error
  }
}

/** After an attempt without a response, the stream that an exclusive create finds may be its own. */
function existsError(name: string, cause: WeirError): WeirError {
  const { status, headers, isOutcomeUnknown } = cause
  if (!isOutcomeUnknown) return new WeirError("stream-exists", `the stream ${name} exists`, { status, headers, cause })
  return new WeirError("outcome-unknown", `the stream ${name} exists, but an attempt without a response may have created it`, { isOutcomeUnknown, cause })
}

export async function append(
  connection: Calls,
  name: string,
  messages: readonly unknown[],
  options: AppendOptions,
): Promise<Position> {
  if (options.snapshot && !options.expectedOffset) {
    throw new TypeError("a snapshot needs expectedOffset, the offset of the read that it sums up, or it could hide another writer's message")
  }
  const body = bodyOf(options.contentType ?? JSON_TYPE, messages)
  const producer = await producerOf(options)
  // A close can be repeated without a producer.
  const needsProducer = body !== undefined || Boolean(options.fence)
  const response = await post(connection, name, body, boundToLease(name, options), needsProducer ? producerHeaders(producer, 0) : {})
  requireUnusedEpoch(producer, name, body !== undefined, response.status, response.headers)
  const tail = positionOf(response.headers)
  // After a repeated write, the tail may be further on. A next write that expected it would overlook the messages in between.
  return { ...tail, offset: response.headers.get("weir-end-offset") ?? tail.offset }
}

export function post(connection: Calls, name: string, body: Encoded | undefined, options: MessageOptions, producer: Query): Promise<Response> {
  const headers = defined({
    ...conditionHeaders(options),
    ...producer,
    "content-type": options.contentType ?? JSON_TYPE,
    "weir-snapshot": options.snapshot,
    "stream-closed": options.close,
  })
  return connection.call({ method: "POST", path: streamPath(name), headers, body, signal: options.signal })
}

export async function trim(connection: Connection, name: string, before: string, conditions: Conditions): Promise<string> {
  const headers = defined({ ...conditionHeaders(conditions), "weir-trim-before": before })
  const response = await connection.call({ method: "POST", path: streamPath(name), headers, signal: conditions.signal })
  requireAcknowledgement(response)
  return response.headers.get("stream-earliest-offset") ?? "-1"
}

/** Any server may respond with an empty success, but only Weir names the stream's incarnation. */
function requireAcknowledgement({ status, headers }: Response): void {
  if (headers.has("stream-incarnation")) return
  throw new WeirError("unknown", "the response has no Stream-Incarnation: check that the URL points to Weir", { status, headers, isOutcomeUnknown: true })
}

export async function remove(connection: Connection, name: string, conditions: Conditions): Promise<void> {
  const { signal } = conditions
  try {
    const incarnation = conditions.incarnation ?? (await incarnationOf(connection, name, signal))
    const headers = defined(conditionHeaders({ ...conditions, incarnation }))
    const response = await connection.call({ method: "DELETE", path: streamPath(name), headers, signal })
    requireAcknowledgement(response)
  } catch (error) {
    const isReplaced = error instanceof WeirError && error.type === "incarnation-mismatch"
    if (isReplaced && conditions.incarnation === undefined && error.isOutcomeUnknown) return
    if (!isMissing(error)) throw error
  }
}

/** With it, a delete or a close can be repeated. A client that may not read does without. */
export async function incarnationOf(connection: Connection, name: string, signal?: AbortSignal): Promise<string | undefined> {
  try {
    return (await requireHead(connection, name, { signal })).incarnation
  } catch (error) {
    if (error instanceof WeirError && error.type === "forbidden") return undefined
    throw error
  }
}
