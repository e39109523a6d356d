// The options and results of `weir.replies`.
import type { WeirError } from "../errors.ts"
import type { EndState, ReplyState } from "./format.ts"

type Events<Event> = AsyncIterable<Event> | Iterable<Event>

/** Starts the model, which yields JSON values. The signal aborts when the reply is stopped or interrupted, or cannot be stored. */
export type Generate<Event = unknown> = (signal: AbortSignal) => Events<Event> | PromiseLike<Events<Event>>

export interface Reply<Event = unknown> {
  events: Event[]
  state: ReplyState
}

/** A reply as its writer has it in the end. */
export interface FinishedReply<Event = unknown> {
  /** All that the model has yielded. A page may have shown any of it. */
  events: Event[]
  state: EndState
  /** Whether Weir has confirmed all of these events, and the reply's end. */
  isStored: boolean
}

export interface ReplyLifetime {
  /** The stream is deleted after this long without a reader. By default it stays. */
  ttlSeconds?: number
  /** The reply counts as interrupted this long after its writer is gone. 20 s by default. */
  writerTimeoutSeconds?: number
}

export interface ReserveReplyOptions extends ReplyLifetime {
  /** The reply counts as interrupted if no worker has begun it after this long. An hour by default. */
  startTimeoutSeconds?: number
  signal?: AbortSignal
}

export interface PageEventOptions {
  /** Replaces the event named `end` with an ordinary event, or with none for `undefined`. It suits a page with a protocol of its own. */
  endEvent?: (state: EndState) => unknown
  /** Gets the errors that occur after the response has begun, such as the model's. By default they are logged. */
  onError?: (error: unknown) => void
}

export interface WriteReplyOptions<Event = unknown> {
  /** Is called exactly once when the reply has ended, also during an outage and after the timeout of `drain`. Save the reply here. */
  onFinish?: (reply: FinishedReply<Event>) => unknown
}

export interface BeginReplyOptions<Event = unknown> extends ReplyLifetime, PageEventOptions, WriteReplyOptions<Event> {
  /** By default, the page gets each event at once, before it is stored. With `false`, it gets only what is stored. */
  instant?: boolean
  /** Gets the reply as it was stored, once it has ended. An outage skips it, unless there is an `onUnstored`. */
  onEnd?: (reply: Reply<Event>) => unknown
  /**
   * Lets the reply go on without a stream if Weir is silent for a second instead of beginning it, and is called before that. Such a
   * reply cannot be resumed, and stops when its page leaves. If this throws, so does `begin`.
   */
  onUnstored?: (error: WeirError) => unknown
  /** The request's `signal`. It stops only an unstored reply, whose page may leave before there is a response to cancel. */
  requestSignal?: AbortSignal
  /** Keeps a serverless function running until the reply is written. */
  waitUntil?: (work: Promise<void>) => void
}

export interface ResumeReplyOptions extends PageEventOptions {
  /** The request's header `Last-Event-ID`. Without it, the page gets the reply from its beginning. */
  lastEventId?: string | null
  /** Ends the search for the reply, which takes 10 s if it does not exist, and `retryForMs` while Weir is down. It has no effect on the response. */
  signal?: AbortSignal
}
