// The options of the backend's handlers.
import type { UIMessage, UIMessageChunk } from "ai"
import type { WeirError } from "../errors.ts"
import type { Reply } from "./reply.ts"

/**
 * - `direct`: the response tells a `WeirChatTransport` where to read the reply from Weir.
 * - `relay`: the response is the SDK's own event stream, so the page needs neither this package nor access to Weir.
 */
export type ReplyMode = "direct" | "relay"

export interface RespondOptions<Message extends UIMessage = UIMessage> {
  /** The reply's stream. Each request needs a new one: for a name that is taken, `respond` rejects with `stream-exists`. */
  name: string
  /** The conversation so far. If its last message is the assistant's, the reply continues that one. */
  messages: readonly Message[]
  /** Starts the model. The signal aborts when the reply is stopped, or cannot be stored. */
  generate: (abortSignal: AbortSignal) => ReadableStream<UIMessageChunk> | Promise<ReadableStream<UIMessageChunk>>
  /** `direct` by default. */
  mode?: ReplyMode
  /** In relay mode, gives this request's page each chunk at once, before it is stored. By default, it gets only what is stored. */
  instant?: boolean
  /**
   * Lets the reply go straight to the page if Weir is silent for a second instead of beginning it, and is called before that. Such a reply
   * cannot be resumed, and stops when its page leaves. If this throws, so does `respond`.
   */
  onUnstored?: (error: WeirError) => unknown
  /** The request's `signal`. It stops only an unstored reply, whose page may leave before there is a response to cancel. */
  requestSignal?: AbortSignal
  /** Is called exactly once with all that the model has made, also during an outage. `isStored` says whether Weir has all of it. */
  onFinish?: (reply: Reply<Message> & { isStored: boolean }) => unknown
  /** Gets the reply as it was stored, once it has ended. An outage skips it, unless there is an `onUnstored`. */
  onEnd?: (reply: Reply<Message>) => unknown
  /** Gets the errors that occur after the response, also a `stream-closed` that is `abandoned`. By default they are logged. */
  onError?: (error: unknown) => void
  /** The stream is deleted after this long without a reader. By default it stays. */
  ttlSeconds?: number
  /** The reply counts as interrupted this long after its backend is gone. 20 s by default. */
  writerTimeoutSeconds?: number
  /** Keeps a serverless function running until the reply is written. */
  waitUntil?: (work: Promise<void>) => void
}

export interface ResumeOptions<Message extends UIMessage = UIMessage> {
  /** `direct` by default. */
  mode?: ReplyMode
  /** Gets the reply once it has ended, even if its backend is gone. Each request calls it, so it must be safe to repeat. */
  onEnd?: (reply: Reply<Message>) => unknown
  /** Gets the errors of `onEnd`, and those that occur after the response. By default they are logged. */
  onError?: (error: unknown) => void
  /** Whether the page gets a reply that has ended. By default it does, unless its version of `ai` would show a saved one twice. */
  replayEnded?: boolean
  /** Ends the search for the reply, which takes `retryForMs` while Weir is down. It has no effect on the response. */
  signal?: AbortSignal
  /** Keeps a serverless function running until `onEnd` has finished. */
  waitUntil?: (work: Promise<void>) => void
}

export interface StopOptions {
  /** Ends the attempt, which takes `retryForMs` while Weir is down. */
  signal?: AbortSignal
}

export function checkMode(mode: ReplyMode = "direct"): void {
  if (mode !== "direct" && mode !== "relay") throw new TypeError(`mode must be "direct" or "relay", not ${JSON.stringify(mode)}`)
}

/** The message that a reply adds to. */
export function continued(messages: readonly UIMessage[]): UIMessage | null {
  const last = messages.at(-1)
  return last?.role === "assistant" ? last : null
}
