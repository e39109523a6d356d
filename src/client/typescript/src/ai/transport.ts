// The page's side.
import { HttpChatTransport } from "ai"
import type { ChatTransport, HttpChatTransportInitOptions, UIMessage, UIMessageChunk } from "ai"
import { onAbort } from "../time.ts"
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

/** A transport for `useChat`. It sends messages to the backend, and follows each reply on Weir. */
export class WeirChatTransport<Message extends UIMessage = UIMessage> implements ChatTransport<Message> {
  readonly resumeStreamIsReplay = true
  readonly #weir: Weir
  readonly #backend: Backend<Message>
  readonly #stopper: Backend<Message>
  /** By chat: the message on its way to the backend. */
  readonly #sending = new Map<string, Promise<unknown>>()

  constructor({ weir, ...options }: WeirChatTransportOptions<Message>) {
    this.#weir = weir
    this.#backend = new Backend(options)
    const asDelete: typeof fetch = (url, init) => (options.fetch ?? fetch)(url, { ...init, method: "DELETE" })
    this.#stopper = new Backend({ ...options, fetch: asDelete })
  }

  async sendMessages(options: Send<Message>): Promise<ReadableStream<UIMessageChunk>> {
    const sent = this.#backend.sendMessages(options).then(parseTicket)
    this.#sending.set(options.chatId, sent)
    try {
      return this.#follow(await sent, options, new ReplyChunks(false))
    } finally {
      if (this.#sending.get(options.chatId) === sent) this.#sending.delete(options.chatId)
    }
  }

  async reconnectToStream(options: Reconnect): Promise<ReadableStream<UIMessageChunk> | null> {
    const ticket = await this.#currentTicket(options)
    return ticket && this.#follow(ticket, options, new ReplyChunks(true))
  }

  /** Ends a chat's reply in all tabs, and aborts its model. The `stop` of `useChat` only disconnects this tab. */
  async stop(chatId: string): Promise<void> {
    const sending = this.#sending.get(chatId)
    if (sending) {
      // The backend may be preparing the reply, or may not know of it yet.
      await Promise.allSettled([this.#requestStop(chatId), sending])
    }
    await this.#requestStop(chatId)
  }

  async #requestStop(chatId: string): Promise<void> {
    await (await this.#stopper.reconnectToStream({ chatId }))?.cancel()
  }

  async #currentTicket(options: Reconnect): Promise<Ticket | null> {
    const body = await this.#backend.reconnectToStream(options)
    return body && parseTicket(body)
  }

  #follow(ticket: Ticket, options: Reconnect, reply: ReplyChunks): ReadableStream<UIMessageChunk> {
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
          // After a regular end, `sendAutomaticallyWhen` could start the model again.
          if (reply.state === "stopped") return output.error(new DOMException("The reply was stopped.", "AbortError"))
          return output.close()
        }
        const chunks = reply.add(value)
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
