// Opens the writers of one client, and ends those that the application does not end.
import { Caller } from "./caller.ts"
import type { Connection } from "./connection.ts"
import { closedError, hasType, isMissing } from "./errors.ts"
import { formatOf, JSON_TYPE } from "./messages.ts"
import { streamPath } from "./names.ts"
import { Outbox, type Opening } from "./outbox.ts"
import { boundToLease, producerOf } from "./producer.ts"
import { infoOf, requireHead } from "./read.ts"
import { Routes } from "./routes.ts"
import { isolatesRequests } from "./runtime.ts"
import { Sender } from "./sender.ts"
import { put, type CreateOptions } from "./write.ts"
import { Writer, type WriterOptions } from "./writer.ts"

export const WRITER_TIMEOUT_SECONDS = 20

/** Keep-alives would otherwise hold the stream of a forgotten writer open until the process ends. */
let forgotten: FinalizationRegistry<Outbox> | undefined

export class Writers {
  readonly #connection: Connection
  readonly #routes = new Routes()
  /** By their interval. */
  readonly #senders = new Map<number, Sender>()
  readonly #outboxes = new Set<Outbox>()

  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** The caller must end it. */
  async openOutbox(name: string, options: WriterOptions, intervalMs = this.#connection.sendIntervalMs): Promise<Outbox> {
    const caller = new Caller(this.#connection)
    const producer = await producerOf({ fence: options.fence, epoch: options.epoch })
    const opening = await caller.examine(streamPath(name), () => openStream(caller, name, boundToLease(name, options)))
    this.#connection.hasOneIdentity &&= caller.mayShare
    const outbox = new Outbox(caller, this.#sender(caller, intervalMs), opening, producer, options, () => this.#forget(outbox))
    // Where requests are isolated, a writer ends with its request, and no other may touch it.
    if (!isolatesRequests()) this.#outboxes.add(outbox)
    return outbox
  }

  async openWriter<T>(name: string, options: WriterOptions): Promise<Writer<T>> {
    const outbox = await this.openOutbox(name, options)
    const writer = new Writer<T>(outbox)
    if (isolatesRequests() || typeof FinalizationRegistry === "undefined") return writer
    forgotten ??= new FinalizationRegistry((outbox) => void outbox.abort().catch(() => {}))
    forgotten.register(writer, outbox, outbox)
    return writer
  }

  async withWriter<T, Result>(name: string, options: WriterOptions, write: (writer: Writer<T>) => Result): Promise<Awaited<Result>> {
    const create = options.create && { ...options.create, writerTimeoutSeconds: options.create.writerTimeoutSeconds ?? WRITER_TIMEOUT_SECONDS }
    const outbox = await this.openOutbox(name, { ...options, create })
    let result: Awaited<Result>
    try {
      result = await write(new Writer<T>(outbox))
    } catch (error) {
      // The function's own error goes first.
      await outbox.abort().catch(() => {})
      throw error
    }
    await outbox.finish()
    return result
  }

  async abortAll(): Promise<void> {
    const results = await Promise.allSettled([...this.#outboxes].map((outbox) => outbox.abort()))
    const failure = results.find((result) => result.status === "rejected")
    if (failure) throw failure.reason
  }

  #forget(outbox: Outbox): void {
    this.#outboxes.delete(outbox)
    // A listener of its signal may refer to the writer, which the registry would then keep for ever.
    forgotten?.unregister(outbox)
  }

  #sender(caller: Caller, intervalMs: number): Sender {
    // Where requests are isolated, a shared sender would end with the one that happens to run it, and strand the writers of the others.
    if (!caller.mayShare || isolatesRequests()) return new Sender(this.#connection, this.#routes, intervalMs)
    const sender = this.#senders.get(intervalMs) ?? new Sender(this.#connection, this.#routes, intervalMs)
    this.#senders.set(intervalMs, sender)
    return sender
  }
}

async function openStream(caller: Caller, name: string, { create, incarnation }: WriterOptions): Promise<Opening> {
  // A stream that is new cannot be the given incarnation.
  const opening = create && incarnation === undefined ? await createStream(caller, name, create) : undefined
  const stream = opening?.stream ?? (await requireHead(caller, name, { incarnation, signal: create?.signal }))
  if (stream.closed) throw closedError(name, stream.abandoned)
  return opening ?? { name, stream, createdAt: undefined }
}

/** Returns nothing if the same stream exists. One that differs will do, unless it takes another kind of messages. */
async function createStream(caller: Caller, name: string, create: CreateOptions): Promise<Opening | undefined> {
  const createdAt = performance.now()
  try {
    const { status, headers } = await put(caller, name, create)
    // The response does not repeat the TTL.
    const stream = { ...infoOf(headers), ttlSeconds: create.ttlSeconds }
    return status === 201 ? { name, stream, createdAt } : undefined
  } catch (conflict) {
    if (create.exclusive || !hasType(conflict, "stream-exists")) throw conflict
    const stream = await requireHead(caller, name, create).catch((error) => Promise.reject(isMissing(error) ? conflict : error))
    const contentType = create.contentType ?? (create.fork ? stream.contentType : JSON_TYPE)
    if (!stream.closed && formatOf(contentType) !== formatOf(stream.contentType)) throw conflict
    return { name, stream, createdAt: undefined }
  }
}
