// Replies of any JSON events. The adapter in `../ai` stores and sends another format with the same parts.
import { checked } from "../arguments.ts"
import { forPage } from "../errors.ts"
import { abortable, settlesWithin, sleep } from "../time.ts"
import { warnOnce } from "../warn.ts"
import type { Weir } from "../weir.ts"
import { failUnclaimed, reserve } from "./claim.ts"
import { Draft, GRACE_MS, type Outcome } from "./draft.ts"
import { UNSTORED } from "./event-id.ts"
import { EventReader, EVENTS, EventView, messageOf } from "./events.ts"
import type { EndState, ReplyBatch } from "./format.ts"
import type { BeginReplyOptions, Generate, Reply, ReserveReplyOptions, ResumeReplyOptions, WriteReplyOptions } from "./options.ts"
import { resume } from "./resume.ts"
import { stop } from "./stop.ts"
import { readStored } from "./stored.ts"

/** Each reply has a stream of its own, and needs a new name. */
export class Replies {
  /** @internal Those that this client writes, also for the AI adapter. */
  readonly drafts = new Set<Pick<Draft<unknown>, "name" | "isUnstored" | "done" | "interrupt" | "stop">>()
  readonly #weir: Weir

  /** @internal */
  constructor(weir: Weir) {
    this.#weir = weir
  }

  /** Starts a reply, and returns it as server-sent events. It goes on without the page. Rejects with `stream-exists` if the name is taken. */
  async begin<Event = unknown>(name: string, generate: Generate<Event>, options: BeginReplyOptions<Event> = {}): Promise<Response> {
    checkGenerate(generate)
    const { instant = true, onEnd } = checked(options)
    const onBatch = onEnd && ((batch: ReplyBatch<unknown>) => onEnd(replyOf(name, batch)))
    const draft = await forPage(Draft.begin(this.#weir, EVENTS, { ...options, name, instant, onEnd: onBatch, onFinish: finisher(name, options) }))
    const response = draft.relay(new EventView(name, draft.incarnation ?? UNSTORED, options))
    void draft.run(() => abortable(copy(generate, draft), draft.signal))
    options.waitUntil?.(draft.done)
    return response
  }

  /** Creates a reply that a worker will `write`, so that pages can wait for it and stop it meanwhile. */
  async reserve(name: string, options: ReserveReplyOptions = {}): Promise<void> {
    await forPage(reserve(this.#weir, name, checked(options)))
  }

  /** Ends a reserved reply as failed, as when its job will never `write` it. Returns false, and changes nothing, if it has begun or ended. */
  async fail(name: string, options: { signal?: AbortSignal } = {}): Promise<boolean> {
    return forPage(failUnclaimed(this.#weir, EVENTS, name, checked(options).signal))
  }

  /**
   * Writes a reserved reply, and returns how it has ended. Rejects if the model or Weir fails. It starts no model, and rejects, for a
   * second attempt (`stream-exists`) and for a reply that is gone (`stream-not-found`).
   */
  write(name: string, generate: Generate): Promise<EndState>
  write<Event = unknown>(name: string, generate: Generate<Event>, options?: WriteReplyOptions<Event>): Promise<EndState>
  async write<Event>(name: string, generate: Generate<Event>, options: WriteReplyOptions<Event> = {}): Promise<EndState> {
    checkGenerate(generate)
    const errors: unknown[] = []
    const finish = finisher(name, checked(options))
    const onFinish = finish && withPriority(finish, errors)
    const draft = await Draft.begin(this.#weir, EVENTS, { name, isReserved: true, onFinish, onError: (error) => errors.push(error) })
    const state = await draft.run(() => abortable(copy(generate, draft), draft.signal))
    for (const error of errors.slice(1)) console.error(error)
    if (errors.length > 0) throw errors[0]
    return state
  }

  /** Returns the events after `lastEventId` as server-sent events. The status is 204 if the page has seen the end, or there is no name. */
  async resume(name: string | null | undefined, options: ResumeReplyOptions = {}): Promise<Response> {
    return forPage(resume(this.#weir, name, checked(options)))
  }

  /** Ends a reply in all tabs, and aborts its model wherever that runs. A reply that has not begun yet starts no model. */
  async stop(name: string | null | undefined, options: { signal?: AbortSignal } = {}): Promise<void> {
    const { signal } = checked(options)
    if (name) await forPage(stop(this.#weir, name, signal))
  }

  /** A reply as far as it is stored, or `undefined` if there is none. Rejects if it is trimmed. */
  async read<Event = unknown>(name: string, options: { signal?: AbortSignal } = {}): Promise<Reply<Event> | undefined> {
    const batch = await forPage(readStored(this.#weir, name, checked(options).signal))
    return batch && replyOf(name, batch)
  }

  /** Waits until the replies that this client writes have ended, also those of the AI adapter. After `timeoutMs`, it interrupts them, and waits 3 s at most. */
  async drain(options: { timeoutMs?: number } = {}): Promise<void> {
    const { timeoutMs = Infinity, ...others } = checked(options)
    for (const other of Object.keys(others)) warnOnce(`drain has no option ${other}, only timeoutMs.`)
    if (!(timeoutMs >= 0 && (timeoutMs < 1e8 || timeoutMs === Infinity))) throw new RangeError("timeoutMs must be from 0 to a day, or Infinity")
    const ended = this.#untilEnded()
    if (timeoutMs === Infinity) await ended
    else await settlesWithin(timeoutMs, ended)
    const rest = [...this.drafts]
    for (const draft of rest) draft.interrupt()
    await settlesWithin(GRACE_MS, Promise.all(rest.map(({ done }) => done)))
    // The responses get their last events now.
    await sleep(0)
  }

  /** Also waits for those that begin meanwhile. */
  async #untilEnded(): Promise<void> {
    for (const { done } of this.drafts) await done
  }
}

function checkGenerate(generate: unknown): void {
  if (typeof generate !== "function") throw new TypeError("generate must be a function that returns the events, so that a stopped reply starts no model")
}

async function copy(generate: Generate, draft: Draft<unknown>): Promise<void> {
  draft.signal.throwIfAborted()
  const events = await generate(draft.signal)
  if (typeof events === "string") throw new TypeError("generate must return an iterable of events, not a string")
  for await (const event of events) {
    draft.appendEncoded(messageOf(event))
    if (draft.isFull) await draft.ready()
  }
}

function finisher<Event>(name: string, { onFinish }: WriteReplyOptions<Event>): ((outcome: Outcome<unknown>) => unknown) | undefined {
  return onFinish && (({ batch, state, isStored }) => onFinish({ events: replyOf<Event>(name, batch).events, state, isStored }))
}

/** Puts the error of a save before all others, as a queue must see it to repeat the job. */
function withPriority(save: (outcome: Outcome<unknown>) => unknown, errors: unknown[]): (outcome: Outcome<unknown>) => Promise<void> {
  return async (outcome) => {
    try {
      await save(outcome)
    } catch (error) {
      errors.unshift(error)
    }
  }
}

function replyOf<Event>(name: string, batch: ReplyBatch<unknown>): Reply<Event> {
  const reader = new EventReader(name)
  const events = reader.add(batch) as Event[]
  return { events, state: reader.state }
}
