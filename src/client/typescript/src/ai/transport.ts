// The page's side.
import { HttpChatTransport } from "ai"
import type { ChatTransport, HttpChatTransportInitOptions, UIMessage, UIMessageChunk } from "ai"
import { abortable, onAbort } from "../time.ts"
import type { Weir } from "../weir.ts"
import { BEGINNING, ReplyChunks, type Ticket } from "./reply.ts"

/** The options of the SDK's `DefaultChatTransport`, which concern the requests to the backend, and a client. */
export type WeirChatTransportOptions<Message extends UIMessage = UIMessage> = HttpChatTransportInitOptions<Message> & {
  /** Reads the replies. Without a token of its own, it uses links that the backend signs. */
  weir: Weir
}

type Send<Message extends UIMessage> = Parameters<ChatTransport<Message>["sendMessages"]>[0]
type Reconnect = Parameters<ChatTransport<UIMessage>["reconnectToStream"]>[0]

/** Makes the SDK's own requests to the backend, and leaves their responses unread. */
class Backend<Message extends UIMessage> extends HttpChatTransport<Message> {
  protected processResponseStream(body: ReadableStream): ReadableStream {
    return body
  }
}

async function parseTicket(body: ReadableStream): Promise<Ticket> {
  const ticket = await new Response(body).json().catch(() => undefined)
  if (typeof ticket?.name !== "string") throw new Error("the backend must return the response of respond() or resume()")
  return ticket
}

/** What a tab knows of one chat. */
class ChatState {
  /** The latest reply. It has a name once the backend has responded. */
  turn: Turn = { isStopped: false }
  /** The messages on their way to the backend. */
  readonly sending = new Set<Promise<unknown>>()
  /** Settles when no stop is in progress. */
  stopping: Promise<unknown> = Promise.resolve()
}

interface Turn {
  name?: string
  isStopped: boolean
}

/** `useChat` shows no error for it. Unlike after a regular end, it does not ask `sendAutomaticallyWhen`. */
function stoppedError(): Error {
  return new DOMException("The reply was stopped.", "AbortError")
}

/** Whether `useChat` may have made this request by itself, for a tool's result. It does not tell. */
function continuesToolCalls({ trigger, messages }: Send<UIMessage>): boolean {
  return trigger === "submit-message" && Boolean(messages.at(-1)?.parts.some((part) => "toolCallId" in part))
}

/** A transport for `useChat`. It sends messages to the backend, and follows each reply on Weir. */
export class WeirChatTransport<Message extends UIMessage = UIMessage> implements ChatTransport<Message> {
  readonly resumeStreamIsReplay = true
  readonly #weir: Weir
  readonly #backend: Backend<Message>
  readonly #stopper: Backend<Message>
  readonly #chats = new Map<string, ChatState>()

  constructor({ weir, ...options }: WeirChatTransportOptions<Message>) {
    this.#weir = weir
    this.#backend = new Backend(options)
    const asDelete: typeof fetch = (url, init) => (options.fetch ?? fetch)(url, { ...init, method: "DELETE" })
    this.#stopper = new Backend({ ...options, fetch: asDelete })
  }

  async sendMessages(options: Send<Message>): Promise<ReadableStream<UIMessageChunk>> {
    const chat = this.#chat(options.chatId)
    if (chat.turn.isStopped && continuesToolCalls(options)) throw stoppedError()
    const turn: Turn = { isStopped: false }
    chat.turn = turn
    // An earlier stop must not reach this reply.
    const sent = chat.stopping.then(async () => {
      // The backend would go on after an abort, and only its response says that there is a reply to stop.
      const ticket = await parseTicket(await this.#backend.sendMessages({ ...options, abortSignal: undefined }))
      turn.name = ticket.name
      return ticket
    })
    chat.sending.add(sent)
    const ticket = await abortable(sent.finally(() => chat.sending.delete(sent)), options.abortSignal)
    return this.#follow(ticket, options, new ReplyChunks(false), turn)
  }

  async reconnectToStream(options: Reconnect): Promise<ReadableStream<UIMessageChunk> | null> {
    const chat = this.#chat(options.chatId)
    const { stopping } = chat
    const ticket = await this.#currentTicket(options)
    if (!ticket) return null
    const wasStoppedMeanwhile = chat.stopping !== stopping
    if (chat.turn.name !== ticket.name) chat.turn = { name: ticket.name, isStopped: wasStoppedMeanwhile }
    return this.#follow(ticket, options, new ReplyChunks(true), chat.turn)
  }

  /**
   * Ends a chat's reply in all tabs, and aborts its model. This tab then sends no tool's result until the next question or
   * regeneration. The `stop` of `useChat` only disconnects this tab.
   */
  async stop(chatId: string): Promise<void> {
    const chat = this.#chat(chatId)
    chat.turn.isStopped = true
    // The backend may be preparing the reply, or may not know of it yet.
    const pending = chat.sending.size > 0 ? [this.#requestStop(chatId), ...chat.sending] : []
    const stopped = Promise.allSettled(pending).then(() => this.#requestStop(chatId))
    chat.stopping = Promise.allSettled([chat.stopping, stopped])
    await stopped
  }

  #chat(id: string): ChatState {
    const chat = this.#chats.get(id) ?? new ChatState()
    this.#chats.set(id, chat)
    return chat
  }

  async #requestStop(chatId: string): Promise<void> {
    await (await this.#stopper.reconnectToStream({ chatId }))?.cancel()
  }

  async #currentTicket(options: Reconnect): Promise<Ticket | null> {
    const body = await this.#backend.reconnectToStream(options)
    return body && parseTicket(body)
  }

  #follow(ticket: Ticket, options: Reconnect, reply: ReplyChunks, turn: Turn): ReadableStream<UIMessageChunk> {
    const reading = new AbortController()
    const stopListening = onAbort(options.abortSignal, () => reading.abort(options.abortSignal?.reason))
    let unusedLink = ticket.link
    const link = async () => {
      const current = unusedLink ? ticket : await this.#currentTicket(options)
      unusedLink = undefined
      return current?.name === ticket.name ? current.link : ticket.link
    }
    const usesLinks = ticket.link !== undefined && !this.#weir.connection.hasToken
    const batches = this.#weir.follow<UIMessageChunk>(ticket.name, {
      offset: BEGINNING,
      signal: reading.signal,
      link: usesLinks ? link : undefined,
    })
    const pull = async (output: ReadableStreamDefaultController<UIMessageChunk>) => {
      for (;;) {
        const { done, value } = await batches.next()
        if (done) {
          stopListening()
          return turn.isStopped ? output.error(stoppedError()) : output.close()
        }
        const chunks = reply.add(value)
        turn.isStopped ||= reply.state === "stopped"
        chunks.forEach((chunk) => output.enqueue(chunk))
        if (chunks.length > 0) return
      }
    }
    const cancel = () => {
      stopListening()
      reading.abort()
      batches.return().catch(() => {})
    }
    // An error discards what is queued, so nothing is read ahead.
    return new ReadableStream({ pull, cancel }, { highWaterMark: 0 })
  }
}
