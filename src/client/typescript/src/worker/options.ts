import type { Fence } from "../producer.ts"

/** Where a message, a close, a delete or a gap is. */
export interface Delivery {
  stream: string
  /** As the `incarnation` of a write, it keeps that from reaching a later stream of the same name. `fence` does so by itself. */
  incarnation: string | undefined
  /** The offset after the message. Offsets of one stream sort as text, so store it to recognize a message that comes again. */
  offset: string
  /** 1, unless an earlier attempt has failed or its worker was lost. After a crash, a message can also come again with 1. */
  attempt: number
  /** The same in every attempt. As the `key` of an `append`, it stores that append once. */
  key: string
  /** As the `fence` of a writer or an `append`, it refuses this worker once a later one has written with its own. */
  fence: Fence
  /** Aborts when another worker may have taken the stream over. */
  signal: AbortSignal
}

/** If it throws, its stream waits, and the same message is delivered again. */
export type Handler<T> = (message: T, delivery: Delivery) => unknown

export interface WorkerOptions {
  /** How many streams this process handles at once. 32 by default. */
  concurrency?: number
  /** With `now`, a new subscription skips the messages that exist. */
  start?: "beginning" | "now"
  /** For how long the streams of a silent worker wait before another takes them. 30 s by default. */
  leaseMs?: number
  /** The tenant's root that has the subscription. The pattern is relative to it, but `stream` is the full name. */
  root?: string
  /** Called after the last message of a closed stream. It is retried like the handler, and so are the next two. */
  onClose?: (delivery: Delivery) => unknown
  /** Called when a stream was deleted or has expired. */
  onDelete?: (delivery: Delivery) => unknown
  /** Called when messages before `offset` were trimmed or deleted before they were handled. By default, this is logged. */
  onMissed?: (delivery: Delivery) => unknown
  /** Called for each failure that will be retried. It has a `stream` if the handler or a read has failed. By default, it is logged. */
  onError?: (error: unknown, stream?: string) => void
}

export interface WorkOptions extends WorkerOptions {
  /** Ends the worker once its running handlers have returned. */
  signal?: AbortSignal
  /** Ends the worker once all messages are handled. */
  untilIdle?: boolean
}

export interface ReceiverOptions extends WorkerOptions {
  /** Where Weir reaches the receiver. */
  url: string
  /** Headers that Weir sends along. */
  headers?: Record<string, string>
}

/** Responds to a webhook. A serverless host needs its `waitUntil` for work that takes longer than a third of the lease. */
export type WebhookReceiver = (request: Request, options?: { waitUntil?: (work: Promise<unknown>) => void }) => Promise<Response>
