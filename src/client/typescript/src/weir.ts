import { checked } from "./arguments.ts"
import { Connection, type ConnectionOptions } from "./connection.ts"
import { fetchWithFailover } from "./fetch.ts"
import { follow, followWithIdleBatches, type FollowOptions } from "./follow.ts"
import { signLink } from "./links.ts"
import { getJson, list, type ListOptions, type StreamList, type Usage } from "./list.ts"
import { streamPath } from "./names.ts"
import { head, pagesBackwards, positionOf, read } from "./read.ts"
import type { Batch, Page, PageOptions, ReadOptions, StreamInfo } from "./read.ts"
import { Replies } from "./replies/index.ts"
import { Webhooks, type Wake, type WebhookOptions } from "./webhooks.ts"
import { Workers } from "./worker/index.ts"
import type { Handler, ReceiverOptions, WebhookReceiver, WorkOptions } from "./worker/options.ts"
import { append, put, remove, trim } from "./write.ts"
import type { AppendOptions, Conditions, CreateOptions, Position } from "./write.ts"
import type { Writer, WriterOptions } from "./writer.ts"
import { Writers } from "./writers.ts"

/**
 * A client of one cluster. Names of streams are plain text, such as `users/42/chats/7`, and are not percent-encoded. Methods
 * reject with a `WeirError`.
 */
export class Weir {
  /** @internal */
  readonly connection: Connection
  /** @internal */
  readonly writers: Writers
  /** Replies of any JSON events, which a page reads as server-sent events, and can resume and stop at any backend. */
  readonly replies: Replies
  readonly #webhooks: Webhooks
  readonly #workers: Workers

  constructor(options: ConnectionOptions) {
    this.connection = new Connection(checked(options))
    this.writers = new Writers(this.connection)
    this.replies = new Replies(this)
    this.#webhooks = new Webhooks(this.connection)
    this.#workers = new Workers(this.connection, this.#webhooks)
  }

  /**
   * A `fetch` for paths and for URLs on the nodes, with the token and with failover. It repeats a write only if that is safe, and
   * rejects if no node responds. The official client can use it.
   */
  readonly fetch: typeof fetch = (input, init) => fetchWithFailover(this.connection, input, init)

  /** A stream's URL on the node that is in use. */
  url(name: string): string {
    return this.connection.nodes.current + streamPath(name)
  }

  /** Creates a stream or a fork, or confirms that it exists with these options. Returns its tail. */
  async create<T>(name: string, options: CreateOptions<T> = {}): Promise<Position> {
    return positionOf((await put(this.connection, name, checked(options))).headers)
  }

  /** Appends messages atomically and exactly once. Returns the tail, or with `expectedOffset` their end. For many appends, a `writer` is cheaper. */
  async append<T>(name: string, messages: readonly T[], options: AppendOptions = {}): Promise<Position> {
    return append(this.connection, name, messages, checked(options))
  }

  /** Closes a stream, unless it is closed. That aborts the signals of its writers, and ends its followers. */
  async close(name: string, conditions: Conditions = {}): Promise<Position> {
    return append(this.connection, name, [], { ...checked(conditions), close: true })
  }

  /** Deletes a stream, if it exists. */
  async delete(name: string, conditions: Conditions = {}): Promise<void> {
    return remove(this.connection, name, checked(conditions))
  }

  /** Drops the messages before an offset. Returns the offset of the oldest one that is left. */
  async trim(name: string, before: string, conditions: Conditions = {}): Promise<string> {
    return trim(this.connection, name, before, checked(conditions))
  }

  /** Opens a writer for an open stream. Prefer `withWriter`, unless the writer must outlive one function. */
  async writer<T = unknown>(name: string, options: WriterOptions = {}): Promise<Writer<T>> {
    return this.writers.openWriter(name, checked(options))
  }

  /**
   * Gives a writer to `write`, and closes the stream when that returns. If it throws, the stream ends with the `errorMessage`, or
   * else by its writer timeout, which is 20 s by default for a stream that this call creates.
   */
  withWriter<T = unknown, Result = void>(name: string, options: WriterOptions, write: (writer: Writer<T>) => Result): Promise<Awaited<Result>> {
    return this.writers.withWriter(name, options, write)
  }

  /** A stream's metadata and its tail, or `undefined` if it does not exist. */
  async head(name: string, options: { signal?: AbortSignal } = {}): Promise<StreamInfo | undefined> {
    return head(this.connection, name, checked(options).signal)
  }

  /** Reads up to the tail. With `maxBytes`, reads about that much, and at least one message. */
  async read<T = unknown>(name: string, options: ReadOptions & { maxBytes?: number } = {}): Promise<Batch<T>> {
    return read(this.connection, name, checked(options))
  }

  /** Reads the newest page first, and ends at the oldest message. */
  pagesBackwards<T = unknown>(name: string, options: PageOptions = {}): AsyncGenerator<Page<T>, void, undefined> {
    return pagesBackwards(this.connection, name, checked(options))
  }

  /**
   * Yields each message once and in order, until the stream is closed. It resumes after any outage, however long, but not after a
   * permanent fault such as a wrong certificate. If it cannot continue without a gap, it throws a `RestartError`.
   */
  follow<T = unknown>(name: string, options: FollowOptions = {}): AsyncGenerator<Batch<T>, void, undefined> {
    const { idleMs } = checked(options)
    return idleMs === undefined ? follow(this.connection, name, options) : followWithIdleBatches(this.connection, name, options, idleMs)
  }

  /** One page of the streams that the client may read. */
  async list(options: ListOptions = {}): Promise<StreamList> {
    return list(this.connection, checked(options))
  }

  /** The size and the quota of a path, with all streams below it. */
  usage(prefix: string, options: { signal?: AbortSignal } = {}): Promise<Usage> {
    return getJson<Usage>(this.connection, "/v1/usage", "bytes", { prefix }, options.signal)
  }

  /**
   * A URL on the node that is in use, with which anybody can read a stream for so many seconds. It needs a token from
   * `weir token create`, or none.
   */
  async link(name: string, seconds: number): Promise<string> {
    const path = await this.#signedPath(name, seconds)
    return this.connection.nodes.current + path
  }

  /** The same link on each of the nodes, for a reader that does its own failover. */
  async links(name: string, seconds: number): Promise<string[]> {
    const path = await this.#signedPath(name, seconds)
    return this.connection.nodes.all.map((node) => node + path)
  }

  async #signedPath(name: string, seconds: number): Promise<string> {
    const token = await this.connection.credential().get()
    const link = await signLink(token ?? "", name, seconds)
    if (token && !link) throw new TypeError("only a token from `weir token create` can sign links")
    return streamPath(name, { link })
  }

  /**
   * Passes each message of the streams that match `pattern` to `handler`, at least once and in its stream's order. All processes
   * that use the same `name` share the streams, and Weir remembers how far they are. It runs until its `signal` aborts or the client
   * disconnects, and rejects only after a refusal, such as 401.
   */
  async work<T = unknown>(name: string, pattern: string, handler: Handler<T>, options: WorkOptions = {}): Promise<void> {
    return this.#workers.work(name, pattern, handler, checked(options))
  }

  /** Like `work`, for a host that runs only during requests. Weir posts to `url` when there is work: serve the result there. */
  async receiver<T = unknown>(name: string, pattern: string, handler: Handler<T>, options: ReceiverOptions): Promise<WebhookReceiver> {
    return this.#workers.receiver(name, pattern, handler, checked(options))
  }

  /** Returns the body of a subscription's webhook. Rejects any other request with `invalid-webhook`. */
  verifyWebhook(request: Request, options: WebhookOptions): Promise<Wake> {
    return this.#webhooks.verify(request, options)
  }

  /**
   * Call it before the process exits. It stops the workers and waits for their handlers, interrupts the running replies, and ends
   * the open writers as an exception would. Rejects if their queued messages cannot be stored.
   */
  async disconnect(): Promise<void> {
    await this.#workers.stopAll()
    await this.replies.drain({ timeoutMs: 0 })
    await this.writers.abortAll()
  }
}
