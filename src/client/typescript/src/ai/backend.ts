// The page's three requests to its backend. The SDK makes them, so that its options keep their meaning.
import { DefaultChatTransport, HttpChatTransport } from "ai"
import type { ChatTransport, HttpChatTransportInitOptions, UIMessage, UIMessageChunk } from "ai"
import { failingOnSilence, isEventStream, isWebPage } from "../reading.ts"
import type { Ticket } from "./reply.ts"

export type Send<Message extends UIMessage> = Parameters<ChatTransport<Message>["sendMessages"]>[0]
export type Reconnect = Parameters<ChatTransport<UIMessage>["reconnectToStream"]>[0]

/** A reply is on Weir, or in the backend's response. */
export type Source = { ticket: Ticket; chunks?: undefined } | { ticket?: undefined; chunks: ReadableStream<UIMessageChunk> }

/** Leaves its responses unread. */
class RawTransport<Message extends UIMessage> extends HttpChatTransport<Message> {
  protected processResponseStream(body: ReadableStream): ReadableStream {
    return body
  }
}

class EventParser extends DefaultChatTransport<UIMessage> {
  parse(body: ReadableStream): ReadableStream<UIMessageChunk> {
    return this.processResponseStream(body)
  }
}

export class Backend<Message extends UIMessage> {
  readonly #transport: RawTransport<Message>
  readonly #stopper: RawTransport<Message>
  /** The SDK passes on a body without its headers. */
  readonly #eventStreams = new WeakSet<ReadableStream>()

  constructor(options: HttpChatTransportInitOptions<Message>) {
    const request: typeof fetch = async (url, init) => {
      const response = await (options.fetch ?? fetch)(url, init)
      if (isEventStream(response) && response.body) this.#eventStreams.add(response.body)
      return response
    }
    this.#transport = new RawTransport({ ...options, fetch: request })
    const stop: typeof fetch = async (url, init) => confirmation(await request(url, { ...init, method: "DELETE" }))
    this.#stopper = new RawTransport({ ...options, fetch: stop })
  }

  async send(options: Send<Message>): Promise<Source> {
    return this.#sourceOf(await this.#transport.sendMessages(options))
  }

  async resume(options: Reconnect): Promise<Source | null> {
    const body = await this.#transport.reconnectToStream(options)
    return body && this.#sourceOf(body)
  }

  async stop(options: Reconnect): Promise<void> {
    await this.#stopper.reconnectToStream(options)
  }

  async #sourceOf(body: ReadableStream): Promise<Source> {
    if (this.#eventStreams.has(body)) return { chunks: new EventParser().parse(failingOnSilence(body)) }
    const ticket = await new Response(body).json().catch(() => undefined)
    if (typeof ticket?.name !== "string") throw new Error("the backend must return the response of respond() or resume()")
    return { ticket }
  }
}

/** A route may confirm a stop with any success, but a web page comes from another route. The SDK reports a refusal. */
async function confirmation(response: Response): Promise<Response> {
  if (!response.ok) return response
  if (await isWebPage(response)) throw new Error("the stop has got a web page, such as a login, instead of the response of stop()")
  response.body?.cancel().catch(() => {})
  return new Response(null, { status: 204 })
}

/** Frees the connection of a response that nobody will read. */
export function discard(source: Source | null): void {
  source?.chunks?.cancel().catch(() => {})
}
