// Sends a reply to one page, from the memory of its writer or from Weir.
import { WeirError } from "../errors.ts"
import { COMMENT_MS } from "../reading.ts"
import { unref, type Timer } from "../runtime.ts"
import { sleep } from "../time.ts"
import type { ReplyBatch, View, WithJson } from "./format.ts"

export const COMMENT = ":\n\n"
/** While a page is this far behind, nothing more is kept for it. */
const BUFFER_BYTES = 1024 * 1024
/** A page whose buffer stays full for so long is disconnected. A framework may also drop a response without cancelling it. */
const STALL_MS = 60_000
/** Being told of room by `pull` would cost a promise for each event. */
const ROOM_POLL_MS = 20

const encoder = new TextEncoder()

export interface RelayOptions<Message> {
  view: View<Message>
  /** The reply's stream from its beginning. A reply that is not stored has none. */
  follow?: (signal: AbortSignal) => AsyncIterable<ReplyBatch<Message>>
  /** The response ends only after this, as its end may end a serverless function too. */
  work?: Promise<unknown>
  onError: (error: unknown) => void
}

export class Relay<Message> {
  readonly response: Response
  readonly #options: RelayOptions<Message>
  readonly #left = new AbortController()
  readonly #timer: Timer
  #output!: ReadableStreamDefaultController<Uint8Array>
  /** How many messages the page has got from memory. */
  #given = 0
  /** Final messages, which the page gets only once they are stored, or others follow. */
  #held: Message[] = []
  #takesMessages = true

  constructor(options: RelayOptions<Message>) {
    this.#options = options
    this.#timer = setInterval(() => this.isFull || this.#send(COMMENT), COMMENT_MS)
    unref(this.#timer)
    const source: UnderlyingDefaultSource<Uint8Array> = { start: (output) => void (this.#output = output), cancel: () => this.#leave() }
    const body = new ReadableStream(source, { highWaterMark: BUFFER_BYTES, size: (bytes) => bytes.length })
    // Middleware that compresses would hold the events back.
    this.response = new Response(body, { headers: { ...options.view.headers, "cache-control": "no-cache, no-transform" } })
    this.#send(options.view.opening)
  }

  /** Aborts when the response has ended, or the page has left. */
  get left(): AbortSignal {
    return this.#left.signal
  }

  get isFull(): boolean {
    return !this.left.aborted && (this.#output.desiredSize ?? 0) <= 0
  }

  /** Sends a message that may not be stored yet. A page that is too far behind continues from Weir instead. */
  show(encoded: WithJson<Message>): void {
    if (!this.#takesMessages) return
    const { view, follow } = this.#options
    if (follow && this.isFull) return this.readStored()
    const { message, json } = encoded
    // The source may change an object that it has yielded.
    if (view.isFinal(message)) return void this.#held.push(JSON.parse(json))
    const messages = [...this.#held.splice(0), message]
    this.#given += messages.length
    this.#send(view.events({ messages, closed: false, abandoned: false }, encoded))
  }

  /** Sends the last batch, once the whole reply is stored. */
  showEnd(last: ReplyBatch<Message>): void {
    void this.#finish(async () => this.#send(this.#options.view.events({ ...last, messages: [...this.#held, ...last.messages] })))
  }

  /** Sends the rest of the reply from Weir. */
  readStored(): void {
    void this.#finish(() => this.#follow())
  }

  /** Ends the response at once, as Weir cannot be reached. A page that reads from Weir finds that out for itself. */
  fail(error: unknown): void {
    if (this.#takesMessages) this.#close(this.#options.view.closing(error))
  }

  /** Resolves when the page can take more, or is gone. */
  async ready(): Promise<void> {
    for (let waitedMs = 0; this.isFull; waitedMs += ROOM_POLL_MS) {
      if (waitedMs >= STALL_MS) {
        this.#output.error(new WeirError("unavailable", "the page has stopped reading its reply"))
        return this.#leave()
      }
      await sleep(ROOM_POLL_MS)
    }
  }

  async #finish(sendRest: () => Promise<void>): Promise<void> {
    if (!this.#takesMessages) return
    this.#takesMessages = false
    const { view, work, onError } = this.#options
    try {
      await sendRest()
      await work
      this.#close(view.closing())
    } catch (error) {
      if (this.left.aborted) return
      onError(error)
      this.#close(view.closing(error))
    }
  }

  async #follow(): Promise<void> {
    const { view, follow } = this.#options
    let known = this.#given
    await this.ready()
    for await (const { messages, closed, abandoned } of follow?.(this.left) ?? []) {
      // The page may have seen more than was stored, and then still needs the message that says how the reply has ended.
      const endsReply = messages.length > 0 && view.isFinal(messages.at(-1) as Message)
      const fresh = messages.slice(Math.min(known, messages.length - Number(endsReply)))
      known = Math.max(known - messages.length, 0)
      this.#send(view.events({ messages: fresh, closed, abandoned }))
      if (view.hasEnded) return
      await this.ready()
    }
  }

  #send(text: string): void {
    if (text && !this.left.aborted) this.#output.enqueue(encoder.encode(text))
  }

  #close(text: string): void {
    if (this.left.aborted) return
    this.#send(text)
    this.#output.close()
    this.#leave()
  }

  #leave(): void {
    this.#takesMessages = false
    clearInterval(this.#timer)
    this.#left.abort()
  }
}

export function noContent(): Response {
  return new Response(null, { status: 204, headers: { "cache-control": "no-store" } })
}
