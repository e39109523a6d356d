// The page's side.
import { HttpChatTransport } from "ai"
import type { ChatTransport, HttpChatTransportInitOptions, UIMessage, UIMessageChunk } from "ai"
import { abortable, onAbort, sleep } from "../time.ts"
import type { Weir } from "../weir.ts"
import { BEGINNING, ReplyChunks, type Ticket } from "./reply.ts"

/** How long a message waits for an earlier stop, whose requests may never end. */
const STOP_WAIT_MS = 3000
/** How long a stop waits for the end of the reply. A tool that runs in the page may hold that up. */
const LAST_CHUNKS_MS = 1000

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
  /** The latest turn whose message has left for the backend. */
  posted: Turn | undefined
  /** Settles with the latest stop, or once that is overdue. */
  stopping: Promise<unknown> = Promise.resolve()
}

interface Turn {
  name?: string
  isStopped: boolean
  /** Its message, until the backend has responded. */
  sending?: Promise<unknown>
  reply?: ReplyChunks
  /** Aborts when the tab no longer reads the reply. */
  reading?: AbortSignal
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
    if (chat.turn.isStopped && continuesToolCalls(options, chat.turn)) throw stoppedError()
    const turn: Turn = { isStopped: false }
    chat.turn = turn
    // An earlier stop must not reach this reply.
    const sent = chat.stopping.then(async () => {
      chat.posted = turn
      // The backend would go on after an abort, and only its response says that there is a reply to stop.
      const ticket = await parseTicket(await this.#backend.sendMessages({ ...options, abortSignal: undefined }))
      turn.name = ticket.name
      return ticket
    })
    turn.sending = sent
    const ticket = await abortable(sent.finally(() => delete turn.sending), options.abortSignal)
    return this.#follow(ticket, options, new ReplyChunks(false), turn)
  }

  async reconnectToStream(options: Reconnect): Promise<ReadableStream<UIMessageChunk> | null> {
    const chat = this.#chat(options.chatId)
    const { stopping } = chat
    const ticket = await this.#currentTicket(options)
    if (!ticket) return null
    const wasStoppedMeanwhile = chat.stopping !== stopping
    const turn = chat.turn.name === ticket.name ? chat.turn : { name: ticket.name, isStopped: wasStoppedMeanwhile }
    if (!chat.turn.sending) chat.turn = turn
    return this.#follow(ticket, options, new ReplyChunks(true), turn)
  }

  /**
   * Ends a chat's reply in all tabs, and aborts its model. This tab then sends no tool's result until the next question or
   * regeneration. The `stop` of `useChat` only disconnects this tab.
   */
  async stop(chatId: string): Promise<void> {
    const chat = this.#chat(chatId)
    const stopped = this.#stopTurn(chatId, chat)
    chat.stopping = Promise.allSettled([chat.stopping, abortable(stopped, AbortSignal.timeout(STOP_WAIT_MS))])
    await stopped
  }

  async #stopTurn(chatId: string, chat: ChatState): Promise<void> {
    const { turn } = chat
    turn.isStopped = true
    if (turn.sending) {
      // The backend may be preparing the reply, or may not know of it yet.
      await Promise.allSettled([this.#requestStop(chatId), turn.sending])
      if (chat.posted !== turn) throw new Error("the reply may not be stopped: the backend responded only after the next message")
    }
    await this.#requestStop(chatId)
    // The last chunks would bring back a message that a regeneration has removed. The SDK takes a moment to apply them.
    if (turn.reading) await sleep(LAST_CHUNKS_MS, turn.reading).catch(() => sleep(0))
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
    turn.reply = reply
    turn.reading = reading.signal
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
          cancel()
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
