import type { UIMessageChunk } from "ai"
import { closedError } from "../errors.ts"
import { onAbort } from "../time.ts"
import type { Sink } from "./model.ts"
import type { Claim, ReplyBatch } from "./reply.ts"

/** Stands in for the stream of a reply that Weir does not store. It has one follower. */
export class MemoryStream implements Sink {
  readonly #name: string
  readonly #messages: string[] = []
  readonly #stopped = new AbortController()
  readonly signal = this.#stopped.signal
  #isClosed = false
  #wakeFollower = () => {}

  constructor(name: string, claim: Claim) {
    this.#name = name
    this.append(claim)
  }

  append(chunk: UIMessageChunk): void {
    this.signal.throwIfAborted()
    this.#messages.push(JSON.stringify(chunk))
    this.#wakeFollower()
  }

  /** It never waits, as `onEnd` needs all messages anyway. */
  async ready(): Promise<void> {
    this.signal.throwIfAborted()
  }

  close(): void {
    this.#isClosed = true
    this.#wakeFollower()
  }

  read(from = 0): ReplyBatch {
    return { messages: this.#messages.slice(from).map((text) => JSON.parse(text)), closed: this.#isClosed, abandoned: false }
  }

  /** A page that leaves stops the reply, which no other request could reach. */
  stopOnAbort(signal: AbortSignal | undefined): void {
    onAbort(signal, () => this.#isClosed || this.#stopped.abort(closedError(this.#name, false)))
  }

  async *follow(signal: AbortSignal): AsyncGenerator<ReplyBatch> {
    this.stopOnAbort(signal)
    for (let count = 0; ; ) {
      const changed = new Promise<void>((resolve) => (this.#wakeFollower = resolve))
      const batch = this.read(count)
      count += batch.messages.length
      yield batch
      if (batch.closed) return
      await changed
    }
  }
}
