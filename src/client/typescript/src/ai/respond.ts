// The backend's side: the handlers of the transport's three requests.
import type { UIMessage, UIMessageChunk } from "ai"
import { hasType, isMissing, WeirError } from "../errors.ts"
import { signLink } from "../links.ts"
import { onAbort } from "../time.ts"
import type { Weir } from "../weir.ts"
import { randomId } from "../write.ts"
import type { Writer } from "../writer.ts"
import { BEGINNING, readReply, type Claim, type Reply, type Ticket } from "./reply.ts"

const LINK_SECONDS = 3600
/** The message of the error itself may have secrets. */
const FAILURE: UIMessageChunk = { type: "error", errorText: "An error occurred." }

export interface RespondOptions<Message extends UIMessage = UIMessage> {
  /** The reply's stream. Each request needs a new one: for a name that is taken, `respond` rejects with `stream-exists`. */
  name: string
  /** The conversation so far. If its last message is the assistant's, the reply continues that one. */
  messages: readonly Message[]
  /** Starts the model. The signal aborts when the reply is stopped, or cannot be stored. */
  generate: (abortSignal: AbortSignal) => ReadableStream<UIMessageChunk> | Promise<ReadableStream<UIMessageChunk>>
  /** Gets the reply as it was stored, once it has ended. */
  onEnd?: (reply: Reply<Message>) => unknown
  /** Gets the errors that occur after the response, also a `stream-closed` that is `abandoned`. By default they are logged. */
  onError?: (error: unknown) => void
  /** The stream is deleted after this long without a reader. A day by default. */
  ttlSeconds?: number
  /** The reply counts as interrupted this long after its backend is gone. 20 s by default. */
  writerTimeoutSeconds?: number
  /** Keeps a serverless function running until the reply is written. */
  waitUntil?: (work: Promise<void>) => void
}

/** Handles `POST api`: begins a reply, and tells the page where to read it. The reply goes on without the page. */
export async function respond<Message extends UIMessage = UIMessage>(
  weir: Weir,
  options: RespondOptions<Message>,
): Promise<Response> {
  const onError = options.onError ?? console.error
  const writer = await claim(weir, options)
  const chunks = writer && (await begin(weir, writer, options))
  const finish = async () => {
    if (writer && chunks) await write(weir, writer, chunks, options)
    // Unlike a stop, this is a fault: the backend was blocked or cut off for the whole writer timeout.
    const failure: unknown = writer?.signal.reason
    if (hasType(failure, "stream-closed") && failure.abandoned) onError(failure)
    const reply = options.onEnd && (await readReply<Message>(weir, options.name))
    if (reply) await options.onEnd?.(reply)
  }
  const work = finish().catch(onError)
  options.waitUntil?.(work)
  return ticket(weir, options.name)
}

/** Starts the model. Returns nothing if a close of the stream has aborted that. */
async function begin<Message extends UIMessage>(
  weir: Weir,
  writer: Writer<UIMessageChunk>,
  options: RespondOptions<Message>,
): Promise<ReadableStream<UIMessageChunk> | undefined> {
  try {
    return await options.generate(writer.signal)
  } catch (error) {
    const isAbort = error === writer.signal.reason || (error instanceof Error && error.name === "AbortError")
    if (isAbort && hasType(writer.signal.reason, "stream-closed")) return undefined
    // The page may send the same message again. If this fails too, the writer timeout ends the reply.
    await writer.release().catch(() => {})
    await weir.delete(options.name, { incarnation: writer.position.incarnation }).catch(() => {})
    throw error
  }
}

/** Handles `GET api/ID/stream`: tells the page where to read a reply from its beginning, or that there is none. */
export async function resume(weir: Weir, name: string | null | undefined): Promise<Response> {
  if (name && (await weir.head(name))) return ticket(weir, name)
  return noContent()
}

/** Handles `DELETE api/ID/stream`: ends a reply in all tabs, and aborts its model on whichever backend it runs. */
export async function stop(weir: Weir, name: string | null | undefined): Promise<Response> {
  try {
    if (name) await weir.close(name)
  } catch (error) {
    if (!isMissing(error) && !hasType(error, "incarnation-mismatch")) throw error
  }
  return noContent()
}

function noContent(): Response {
  return new Response(null, { status: 204, headers: { "cache-control": "no-store" } })
}

async function ticket(weir: Weir, name: string): Promise<Response> {
  const link = await signLink((await weir.connection.token.get()) ?? "", name, LINK_SECONDS)
  return Response.json({ name, link } satisfies Ticket, { headers: { "cache-control": "no-store" } })
}

function continued(messages: readonly UIMessage[]): UIMessage | null {
  const last = messages.at(-1)
  return last?.role === "assistant" ? last : null
}

/**
 * Fails if another request has begun the reply. A repeated create could not tell, but a repeated append can. Returns nothing if a
 * stop came first.
 */
async function claim<Message extends UIMessage>(
  weir: Weir,
  { name, messages, ttlSeconds = 86_400, writerTimeoutSeconds = 20 }: RespondOptions<Message>,
): Promise<Writer<UIMessageChunk> | undefined> {
  const first: Claim = { type: "start", continues: continued(messages) }
  try {
    const create = { ttlSeconds, writerTimeoutSeconds }
    const writer = await weir.writer<UIMessageChunk>(name, { create, expectedOffset: "-1" })
    writer.append(first)
    await writer.flush()
    return writer
  } catch (cause) {
    if (!hasType(cause, "offset-mismatch", "stream-closed", "stream-exists")) throw cause
    if (cause.type === "stream-closed" && (await weir.head(name))?.offset === BEGINNING) return undefined
    throw new WeirError("stream-exists", `${name} is taken: each reply needs a new name`, { status: 409, cause })
  }
}

async function write<Message extends UIMessage>(
  weir: Weir,
  writer: Writer<UIMessageChunk>,
  chunks: ReadableStream<UIMessageChunk>,
  { name, messages, onError = console.error }: RespondOptions<Message>,
): Promise<void> {
  try {
    await copy(chunks, writer, continued(messages)?.id ?? randomId())
  } catch (error) {
    if (!writer.signal.aborted) {
      writer.append(FAILURE)
      onError(error)
    }
  }
  try {
    await writer.close()
  } catch (error) {
    if (isMissing(error) || hasType(error, "stream-closed")) return
    // Pages would otherwise wait for the writer timeout. If this fails too, they do.
    await weir.append(name, [FAILURE], { incarnation: writer.position.incarnation, close: true }).catch((refusal) => {
      if (!hasType(refusal, "stream-closed")) throw error
    })
    onError(error)
  }
}

/** Makes sure that the reply begins with its message's id, by which a page replaces a copy that it has, and ends. */
async function copy(chunks: ReadableStream<UIMessageChunk>, writer: Writer<UIMessageChunk>, messageId: string): Promise<void> {
  const reader = chunks.getReader()
  // The model may ignore its signal.
  const stopListening = onAbort(writer.signal, () => void reader.cancel(writer.signal.reason).catch(() => {}))
  let hasId = false
  let hasEnd = false
  try {
    for (;;) {
      await writer.ready()
      const { done, value: chunk } = await reader.read()
      if (done) break
      if (chunk.type === "start") {
        // A page would take a second id for a second message.
        writer.append({ ...chunk, messageId: hasId ? undefined : (chunk.messageId ?? messageId) })
        hasId = true
        continue
      }
      // Transient data is no part of the message, so the application's own id may still follow.
      if (!hasId && !("transient" in chunk && chunk.transient)) {
        writer.append({ type: "start", messageId })
        hasId = true
      }
      writer.append(chunk)
      hasEnd = chunk.type === "finish"
    }
    if (!hasEnd) writer.append({ type: "finish" })
  } finally {
    stopListening()
    reader.cancel().catch(() => {})
  }
}
