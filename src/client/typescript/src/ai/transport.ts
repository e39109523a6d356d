// The page's side.
import type { ChatRequestOptions, ChatTransport, HttpChatTransportInitOptions, UIMessage, UIMessageChunk } from "ai"
import { hasType, WeirError } from "../errors.ts"
import { followReply } from "../replies/stored.ts"
import { unref } from "../runtime.ts"
import { abortable, onAbort, sleep } from "../time.ts"
import type { Weir } from "../weir.ts"
import { Backend, discard, type Reconnect, type Send, type Source } from "./backend.ts"
import { chunksOf } from "./rebuild.ts"
import { ReplyChunks, type Ticket } from "./reply.ts"
import { acceptsApprovalResponses, replacesOnResume } from "./sdk.ts"

/** How long a message waits for an earlier stop, whose requests may never end. */
const STOP_WAIT_MS = 3000
/** How long a stop waits for the end of the reply. A tool that runs in the page may hold that up. */
const LAST_CHUNKS_MS = 1000
/** This long after a stop, the tab no longer waits for the backend or for Weir. */
const DISCONNECT_MS = 5000

/** The options of the SDK's `DefaultChatTransport`, which concern the requests to the backend, and a client. */
export type WeirChatTransportOptions<Message extends UIMessage = UIMessage> = HttpChatTransportInitOptions<Message> & {
  /** Reads the replies. Without a token of its own, it uses links that the backend signs. */
  weir: Weir
}

/** What a tab knows of one chat. */
class ChatState {
  /** The latest reply. It has a name once the backend has responded. */
  turn: Turn = { isStopped: false }
  /** The latest turn whose message has left for the backend. */
  posted: Turn | undefined
  /** Settles with the latest stop, or once that is overdue. */
  stopping: Promise<unknown> = Promise.resolve()
  /** Disconnects the requests that were made since the latest stop. */
  requests = new AbortController()
  /** A stop needs the same login as the requests before it. */
  options: ChatRequestOptions = {}

  remember({ headers = this.options.headers, body = this.options.body, metadata = this.options.metadata }: ChatRequestOptions): void {
    this.options = { headers, body, metadata }
  }
}

interface Turn {
  name?: string
  isStopped: boolean
  /** Its message, until the backend has responded. */
  sending?: Promise<unknown>
  reply?: ReplyChunks
  /** Aborts when the tab no longer reads the reply. */
  reading?: AbortSignal
  /** Set if the reply comes in the backend's response. If it is not stored, only this can stop it. */
  disconnect?: () => void
}

/** `useChat` shows no error for it. Unlike after a regular end, it does not ask `sendAutomaticallyWhen`. */
function stoppedError(): Error {
  return new DOMException("The reply was stopped.", "AbortError")
}

/** Whether `useChat` may have made this request by itself, for a tool's result. It does not tell. */
function continuesToolCalls({ trigger, messages }: Send<UIMessage>, { reply }: Turn): boolean {
  if (reply?.openCalls.size === 0) return false
  return trigger === "submit-message" && Boolean(messages.at(-1)?.parts.some((part) => "toolCallId" in part))
}

/** Says what a page that cannot read from Weir needs. */
function explain(error: unknown, hasCredentials: boolean): unknown {
  // By this class and the word "network", `useChat` knows a disconnect.
  if (hasType(error, "unavailable")) return new TypeError(`network error: Weir cannot be reached: ${error.message}`, { cause: error })
  if (hasCredentials || !(error instanceof WeirError) || error.status !== 401) return error
  const message = 'the backend sent no signed link for this reply: the backend needs a token from `weir token create`, or mode: "relay"'
  return new WeirError(error.type, message, { status: error.status, headers: error.headers, cause: error })
}

/** Aborts with the request of `useChat`, or after a stop. Its owner must abort it in the end. */
function beginReading(chat: ChatState, { abortSignal }: Reconnect): AbortController {
  const reading = new AbortController()
  for (const signal of [abortSignal, chat.requests.signal]) {
    const stopListening = onAbort(signal, () => reading.abort(signal?.reason))
    onAbort(reading.signal, stopListening)
  }
  return reading
}

async function awaitSource<T extends Source | null>(source: Promise<T>, reading: AbortController): Promise<T> {
  try {
    return await abortable(source, reading.signal)
  } catch (error) {
    reading.abort()
    source.then(discard, () => {})
    throw error
  }
}

/** What `useChat` reads. `next` returns nothing at the end of the reply. */
function streamOf(turn: Turn, reading: AbortController, next: () => Promise<UIMessageChunk[] | undefined>): ReadableStream<UIMessageChunk> {
  turn.reading = reading.signal
  const pull = async (output: ReadableStreamDefaultController<UIMessageChunk>) => {
    try {
      let chunks = await next()
      while (chunks?.length === 0) chunks = await next()
      reading.signal.throwIfAborted()
      if (chunks) return chunks.forEach((chunk) => output.enqueue(chunk))
      if (turn.isStopped) throw stoppedError()
      output.close()
    } catch (error) {
      output.error(error)
    }
    reading.abort()
  }
  // An error discards what is queued, so nothing is read ahead.
  return new ReadableStream({ pull, cancel: () => reading.abort() }, { highWaterMark: 0 })
}

function readRelayed(chunks: ReadableStream<UIMessageChunk>, turn: Turn, reading: AbortController): ReadableStream<UIMessageChunk> {
  const reader = chunks.getReader()
  const reply = new ReplyChunks()
  onAbort(reading.signal, () => void reader.cancel().catch(() => {}))
  turn.reply = reply
  turn.disconnect = () => reading.abort(stoppedError())
  if (turn.isStopped) turn.disconnect()
  return streamOf(turn, reading, async () => {
    const { value: chunk } = await reader.read()
    turn.isStopped ||= chunk?.type === "abort"
    return chunk && reply.add({ messages: [chunk], closed: false, abandoned: false })
  })
}

/** A transport for `useChat`. It sends messages to the backend, and follows each reply on Weir. */
export class WeirChatTransport<Message extends UIMessage = UIMessage> implements ChatTransport<Message> {
  readonly resumeStreamIsReplay = true
  readonly #weir: Weir
  readonly #backend: Backend<Message>
  readonly #chats = new Map<string, ChatState>()

  constructor({ weir, ...options }: WeirChatTransportOptions<Message>) {
    this.#weir = weir
    this.#backend = new Backend(options)
  }

  async sendMessages(options: Parameters<ChatTransport<Message>["sendMessages"]>[0]): Promise<ReadableStream<UIMessageChunk>> {
    const chat = this.#chat(options.chatId)
    if (chat.turn.isStopped && continuesToolCalls(options, chat.turn)) throw stoppedError()
    const turn: Turn = { isStopped: false }
    chat.turn = turn
    chat.remember(options)
    // An earlier stop must not reach this reply.
    const sent = chat.stopping.then(async () => {
      chat.posted = turn
      // The backend would go on after an abort, and only its response says that there is a reply to stop.
      const source = await this.#backend.send({ ...options, abortSignal: undefined })
      turn.name = source.ticket?.name
      return source
    })
    turn.sending = sent
    const reading = beginReading(chat, options)
    const { ticket, chunks } = await awaitSource(sent.finally(() => delete turn.sending), reading)
    return ticket ? this.#follow(ticket, options, new ReplyChunks(), turn, reading) : readRelayed(chunks, turn, reading)
  }

  async reconnectToStream(options: Reconnect): Promise<ReadableStream<UIMessageChunk> | null> {
    const chat = this.#chat(options.chatId)
    const { stopping } = chat
    chat.remember(options)
    const reading = beginReading(chat, options)
    const source = await awaitSource(this.#backend.resume(options), reading)
    const replaces = source !== null && (await replacesOnResume())
    if (!source || (source.ticket?.ended && !replaces)) {
      reading.abort()
      return null
    }
    const hasResponses = await acceptsApprovalResponses()
    const rebuild = (message: UIMessage) => chunksOf(message, hasResponses)
    const { ticket, chunks } = source
    const wasStoppedMeanwhile = chat.stopping !== stopping
    const turn = ticket && chat.turn.name === ticket.name ? chat.turn : { name: ticket?.name, isStopped: wasStoppedMeanwhile }
    if (!chat.turn.sending) chat.turn = turn
    if (!ticket) return readRelayed(chunks, turn, reading)
    return this.#follow(ticket, options, new ReplyChunks(replaces ? rebuild : undefined), turn, reading)
  }

  /**
   * Ends a chat's reply in all tabs, and aborts its model. This tab then sends no tool's result until the next question or
   * regeneration. The `stop` of `useChat` only disconnects this tab. Each option is by default the last that this chat has sent.
   */
  async stop(chatId: string, options: ChatRequestOptions = {}): Promise<void> {
    const chat = this.#chat(chatId)
    const { requests } = chat
    chat.requests = new AbortController()
    chat.remember(options)
    const disconnect = () => requests.abort(stoppedError())
    unref(setTimeout(disconnect, DISCONNECT_MS))
    const stopped = this.#stopTurn({ ...chat.options, chatId }, chat)
    stopped.catch(disconnect)
    chat.stopping = Promise.allSettled([chat.stopping, abortable(stopped, AbortSignal.timeout(STOP_WAIT_MS))])
    await stopped
  }

  async #stopTurn(request: Reconnect, chat: ChatState): Promise<void> {
    const { turn } = chat
    turn.isStopped = true
    turn.disconnect?.()
    if (turn.sending) {
      // The backend may be preparing the reply, or may not know of it yet.
      await Promise.allSettled([this.#backend.stop(request), turn.sending])
      if (chat.posted !== turn) throw new Error("the reply may still be running: the next message was sent before the backend responded")
    }
    await this.#backend.stop(request)
    // The last chunks would bring back a message that a regeneration has removed. The SDK takes a moment to apply them.
    if (turn.reading) await sleep(LAST_CHUNKS_MS, turn.reading).catch(() => sleep(0))
  }

  #chat(id: string): ChatState {
    const chat = this.#chats.get(id) ?? new ChatState()
    this.#chats.set(id, chat)
    return chat
  }

  /** Returns the ticket's link at first, and then new ones. */
  #links(ticket: Ticket, options: Reconnect): () => Promise<string | undefined> {
    let isUsed = false
    return async () => {
      const source = isUsed ? await this.#backend.resume(options) : null
      isUsed = true
      discard(source)
      return source?.ticket?.name === ticket.name ? source.ticket.link : ticket.link
    }
  }

  #follow(ticket: Ticket, options: Reconnect, reply: ReplyChunks, turn: Turn, reading: AbortController): ReadableStream<UIMessageChunk> {
    const { hasToken } = this.#weir.connection
    const link = ticket.link === undefined || hasToken ? undefined : this.#links(ticket, options)
    const batches = followReply<UIMessageChunk>(this.#weir, ticket.name, { signal: reading.signal, link })
    onAbort(reading.signal, () => void batches.return().catch(() => {}))
    turn.reply = reply
    return streamOf(turn, reading, async () => {
      const { done, value } = await batches.next().catch((error) => Promise.reject(explain(error, hasToken || link !== undefined)))
      if (done) return undefined
      const chunks = reply.add(value)
      turn.isStopped ||= reply.state === "stopped"
      return chunks
    })
  }
}
