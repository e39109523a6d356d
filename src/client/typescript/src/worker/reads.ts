// Reads the streams of a take in bulk requests.
import { bulkCall, errorOfResult, inRequests, Template, type Line } from "../bulk.ts"
import { WeirError } from "../errors.ts"
import { formatOf, fromBase64 } from "../messages.ts"
import { Progress } from "../repeat.ts"
import type { Subscription, TakenStream } from "./subscription.ts"

/** What the streams of one take may read together, and the bounds of each one's share. */
const READ_BYTES = 8 << 20
const MIN_STREAM_BYTES = 8 << 10
const MAX_STREAM_BYTES = 1 << 20

/** The next messages of a stream, each with the offset after it. */
export interface Messages {
  messages: unknown[]
  offsets: string[]
  isClosed: boolean
}

type ReadLine = Line & { json?: unknown[]; text?: string[]; base64?: string[]; offsets?: string[] }

interface Read {
  item: string
  resolve(line: ReadLine): void
  reject(error: unknown): void
}

/** Each result comes as soon as it has arrived, so a stream whose group is slow holds up no other. */
export function readAll(subscription: Subscription, streams: TakenStream[], signal: AbortSignal): Promise<Messages>[] {
  const { nodes } = subscription.connection
  const node = nodes.current
  const maxBytes = Math.floor(Math.min(Math.max(READ_BYTES / streams.length, MIN_STREAM_BYTES), MAX_STREAM_BYTES))
  const reads: Read[] = []
  const results = streams.map(async (taken) => {
    if (taken.deleted) return { messages: [], offsets: [], isClosed: Boolean(taken.closed) }
    const stream = subscription.nameOf(taken)
    const item = JSON.stringify({ stream, method: "GET", offset: taken.offset, max_bytes: maxBytes, headers: { "stream-incarnation": taken.incarnation } })
    const line = await new Promise<ReadLine>((resolve, reject) => reads.push({ item, resolve, reject }))
    if (line.status === 200) return messagesOf(line)
    // This node may be cut off from the stream's group.
    if (line.status === 503) nodes.leave(node)
    throw errorOfResult(line, new Template("GET", stream, {}), node, new Progress())
  })
  for (const request of inRequests(reads, ({ item }) => item.length)) void send(subscription, request, signal)
  return results
}

async function send(subscription: Subscription, reads: Read[], signal: AbortSignal): Promise<void> {
  const items = reads.map(({ item }) => item)
  const call = bulkCall(items, () => {}, (line) => reads[line.item]?.resolve(line))
  const failure = await subscription.call({ ...call, signal }).then(
    (other?: Response) => new WeirError(other ? "unknown" : "unavailable", "POST /v1/bulk has not returned all results: check that the URL points to Weir"),
    (error: unknown) => error,
  )
  // This has no effect on those that have their result.
  for (const { reject } of reads) reject(failure)
}

function messagesOf({ headers = {}, json, text, base64 = [], offsets = [] }: ReadLine): Messages {
  const isClosed = headers["stream-closed"] === "true"
  const bytes = base64.map(fromBase64)
  if (json || text || formatOf(headers["content-type"] ?? null) !== "text") return { messages: json ?? text ?? bytes, offsets, isClosed }
  // A character that a writer has split goes to the message that completes it.
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
  return { messages: bytes.map((message, index) => decoder.decode(message, { stream: index < bytes.length - 1 })), offsets, isClosed }
}
