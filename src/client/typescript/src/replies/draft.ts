// Writes one reply, from its claim to `onEnd`. Each message goes to Weir, and to the page that has asked if that reads from memory.
import { closedError, hasType, isMissing, isTransient, WeirError } from "../errors.ts"
import { encodeJson } from "../messages.ts"
import type { Outbox } from "../outbox.ts"
import { isolatesRequests } from "../runtime.ts"
import { onAbort, settlesWithin } from "../time.ts"
import type { Weir } from "../weir.ts"
import { claim, claimQuickly, withdraw, type ClaimOptions, type EarlyEnd } from "./claim.ts"
import { reporter, withJson, type EndState, type Format, type ReplyBatch, type View, type WithJson } from "./format.ts"
import { Relay } from "./relay.ts"
import { untilMarked } from "./stop.ts"
import { followReply, readClaimed, untilClosed } from "./stored.ts"

/** An interrupted reply has so long to end. After half of it, `onFinish` no longer waits for Weir, which may be down. */
export const GRACE_MS = 3000

/** A reply as its writer has it in the end. */
export interface Outcome<Message> {
  batch: ReplyBatch<Message>
  state: EndState
  isStored: boolean
}

export interface DraftOptions<Message> extends ClaimOptions {
  onUnstored?: (error: WeirError) => unknown
  requestSignal?: AbortSignal
  /** Gets all messages of the reply, once it has ended. */
  onEnd?: (batch: ReplyBatch<Message>) => unknown
  /** Is called once for each reply that has run, whatever Weir does. */
  onFinish?: (outcome: Outcome<Message>) => unknown
  onError?: (error: unknown) => void
}

export class Draft<Message> {
  /** Resolves when the reply has ended, and its callbacks have returned. */
  readonly done: Promise<void>
  readonly #weir: Weir
  readonly #format: Format<Message>
  readonly #options: DraftOptions<Message>
  readonly #onError: (error: unknown) => Promise<void>
  readonly #model = new AbortController()
  readonly #finished = new AbortController()
  /** The JSON of all messages, if a callback needs it. */
  readonly #kept: string[] | undefined
  #resolveDone!: () => void
  /** Absent if the reply is not stored, or has ended before its claim. */
  #outbox: Outbox | undefined
  #page: Relay<Message> | undefined
  /** Why the model was aborted, unless that was a failure of the outbox. */
  #earlyEnd: EarlyEnd | undefined
  /** How the model has ended, once it has. */
  #modelEnd: EndState | undefined
  #onFinishCalled: Promise<void> | undefined
  isUnstored = false

  /** Rejects if the name is taken. The caller must then `run` or `withdraw` the draft. */
  static async begin<Message>(weir: Weir, format: Format<Message>, options: DraftOptions<Message>): Promise<Draft<Message>> {
    const draft = new Draft(weir, format, options)
    try {
      await draft.#claim()
    } catch (error) {
      draft.#finish()
      throw error
    }
    return draft
  }

  private constructor(weir: Weir, format: Format<Message>, options: DraftOptions<Message>) {
    this.#weir = weir
    this.#format = format
    this.#options = options
    this.#onError = reporter(options)
    this.#kept = options.onEnd || options.onFinish ? [encodeJson(format.claim)] : undefined
    this.done = new Promise((resolve) => (this.#resolveDone = resolve))
    // Where requests are isolated, a reply ends with its request, and no other may wait for it.
    if (!isolatesRequests()) weir.replies.drafts.add(this)
  }

  /** Aborts when the model should end: the reply is stopped or interrupted, or cannot be stored. */
  get signal(): AbortSignal {
    return this.#model.signal
  }

  get name(): string {
    return this.#options.name
  }

  get incarnation(): string | undefined {
    return this.#outbox?.position.incarnation
  }

  /** Whether the model should wait for `ready`. Only a reply that is not stored waits for its page. */
  get isFull(): boolean {
    return (this.#outbox ?? this.#page)?.isFull ?? false
  }

  async ready(): Promise<void> {
    this.signal.throwIfAborted()
    if (this.isFull) await (this.#outbox ?? this.#page)?.ready()
  }

  append(message: Message): void {
    this.appendEncoded(withJson(message))
  }

  appendEncoded(encoded: WithJson<Message>): void {
    this.signal.throwIfAborted()
    this.#outbox?.appendEncoded(encoded.json)
    this.#kept?.push(encoded.json)
    this.#page?.show(encoded)
  }

  /** The response for the page that has asked. Call it before `run`. */
  relay(view: View<Message>): Response {
    const { name, instant } = this.#options
    const { incarnation } = this
    const follow = this.#outbox && ((signal: AbortSignal) => followReply<Message>(this.#weir, name, { incarnation, signal }))
    const page = new Relay({ view, follow, work: this.done, onError: this.#onError })
    this.#page = page
    if (follow && !instant) page.readStored()
    page.show(withJson(this.#format.claim))
    if (this.isUnstored) this.#stopOnAbort(page.left)
    return page.response
  }

  /** Calls `copy`, which appends the model's messages, and then ends the reply. It passes all errors to `onError`. */
  async run(copy: () => Promise<void>): Promise<EndState> {
    let state = await this.#copy(copy)
    // A model that the outbox has aborted did not complete.
    this.#modelEnd = state === "complete" && this.signal.aborted ? "interrupted" : state
    try {
      const last = this.#lastBatch(state)
      try {
        await this.#store(last)
      } catch (error) {
        state = stateAfter(error)
        await this.#endAsStored(error, this.#modelEnd)
        return state
      }
      this.#page?.showEnd(last)
      await this.#callOnFinish(state, !this.isUnstored)
      await this.#options.onEnd?.(this.#inMemory(state))
    } catch (error) {
      await this.#onError(error)
    } finally {
      await this.#callOnFinish(state, false)
      this.#finish()
    }
    return state
  }

  /** Frees the name of a reply whose model has not begun. */
  async withdraw(): Promise<void> {
    if (this.#outbox) await withdraw(this.#weir, this.#options.name, this.#outbox)
    this.#finish()
  }

  interrupt(): void {
    this.#endEarly("interrupted", new Error(`${this.#options.name} is interrupted: its backend is shutting down`))
    void settlesWithin(GRACE_MS / 2, this.done).then(() => this.#modelEnd && this.#callOnFinish(this.#modelEnd, false))
  }

  stop(): void {
    this.#endEarly("stopped", closedError(this.#options.name, false))
  }

  async #claim(): Promise<void> {
    const { name, onUnstored, requestSignal } = this.#options
    const first = this.#format.claim
    try {
      const claimed = await (onUnstored ? claimQuickly(this.#weir, first, this.#options, this.done) : claim(this.#weir, first, this.#options))
      if (typeof claimed === "string") return this.#endEarly(claimed, closedError(name, claimed === "interrupted"))
      this.#outbox = claimed
      onAbort(claimed.signal, () => this.#model.abort(asAbortError(claimed.signal.reason)))
    } catch (error) {
      if (!onUnstored || !isTransient(error)) throw error
      await onUnstored(error as WeirError)
      this.isUnstored = true
      this.#stopOnAbort(requestSignal)
      // Where requests are isolated, each of them counts against a small limit.
      if (!isolatesRequests()) untilMarked(this.#weir, name, this.#finished.signal).then(() => this.stop(), () => {})
    }
  }

  /** A page that leaves stops an unstored reply, which it could not resume. */
  #stopOnAbort(signal: AbortSignal | undefined): void {
    onAbort(signal, () => this.stop())
  }

  #endEarly(state: EarlyEnd, reason: Error): void {
    if (this.#modelEnd || this.signal.aborted) return
    this.#earlyEnd = state
    this.#model.abort(asAbortError(reason))
  }

  async #copy(copy: () => Promise<void>): Promise<EndState> {
    try {
      await copy()
    } catch (error) {
      if (!this.signal.aborted) {
        void this.#onError(error)
        return "failed"
      }
    }
    // An outbox that has failed refuses the end too.
    return this.#earlyEnd ?? "complete"
  }

  #lastBatch(state: EndState): ReplyBatch<Message> {
    const messages = state === "stopped" ? [] : this.#format.ending(state)
    return { messages: messages ?? [], closed: true, abandoned: !messages }
  }

  async #store({ messages, abandoned }: ReplyBatch<Message>): Promise<void> {
    const outbox = this.#outbox
    if (!outbox) return
    if (abandoned) return outbox.release()
    for (const message of messages) outbox.append(message)
    await outbox.close()
  }

  #inMemory(state: EndState): ReplyBatch<Message> {
    const last = this.#lastBatch(state)
    return { ...last, messages: [...JSON.parse(`[${this.#kept?.join(",")}]`), ...last.messages] }
  }

  /** Only the first call counts. */
  #callOnFinish(state: EndState, isStored: boolean): Promise<void> {
    const call = async () => void (await this.#options.onFinish?.({ batch: this.#inMemory(state), state, isStored }))
    this.#onFinishCalled ??= call().catch(this.#onError)
    return this.#onFinishCalled
  }

  /** After a failure of the outbox, only Weir knows what the reply has, and how it has ended. */
  async #endAsStored(error: unknown, modelEnd: EndState): Promise<void> {
    const { name, onEnd, onFinish, onUnstored } = this.#options
    const state = stateAfter(error)
    const isAbandoned = hasType(error, "stream-closed") && error.abandoned
    const finalState = isTransient(error) || isAbandoned ? modelEnd : state
    if (isTransient(error)) this.#page?.fail(error)
    else this.#page?.readStored()
    // What follows may take as long again as Weir has been down.
    if (state === "failed") await this.#callOnFinish(finalState, false)
    let batch: ReplyBatch<Message> | undefined
    try {
      if (state === "failed") await this.#closeAsFailed(error)
      // Unlike a stop, this is a fault: the backend was blocked or cut off for the whole writer timeout.
      if (isAbandoned) void this.#onError(error)
      if (onEnd || (onFinish && state !== "failed")) batch = await readClaimed<Message>(this.#weir, name, this.incarnation ?? "")
    } catch (failure) {
      await this.#callOnFinish(finalState, false)
      // An application with `onUnstored` expects `onEnd` to get replies that are not stored.
      if (onUnstored && isTransient(failure)) await Promise.resolve(this.#inMemory(finalState)).then(onEnd).catch(this.#onError)
      throw failure
    }
    await this.#callOnFinish(finalState, finalState === state && batch?.messages.length === this.#kept?.length)
    if (batch) await onEnd?.(batch)
  }

  /** Pages would otherwise wait for the writer timeout. If this fails too, they do. */
  async #closeAsFailed(error: unknown): Promise<void> {
    const { name } = this.#options
    const ending = (isTransient(error) ? this.#format.ending("interrupted") : undefined) ?? this.#format.ending("failed") ?? []
    let isOverQuota = false
    try {
      await this.#weir.append(name, ending, { incarnation: this.incarnation, close: true })
    } catch (refusal) {
      isOverQuota = hasType(refusal, "quota-exceeded")
      if (!isOverQuota && !hasType(refusal, "stream-closed")) throw error
    }
    void this.#onError(error)
    // A bare close would fit, but would pass the reply off as stopped.
    if (isOverQuota) await untilClosed(this.#weir, name)
  }

  #finish(): void {
    this.#weir.replies.drafts.delete(this)
    this.#finished.abort()
    this.#resolveDone()
  }
}

function stateAfter(error: unknown): EndState {
  if (hasType(error, "stream-closed")) return error.abandoned ? "interrupted" : "stopped"
  return isMissing(error) || hasType(error, "incarnation-mismatch") ? "interrupted" : "failed"
}

/** A provider's `fetch` rejects with the signal's reason, which SDKs take for a failure under any other name. */
function asAbortError(reason: unknown): Error {
  const message = reason instanceof Error ? reason.message : String(reason)
  const error = reason instanceof WeirError ? new WeirError(reason.type, message, reason) : new Error(message)
  error.name = "AbortError"
  return error
}
