// Starts the workers of one client, and stops them when it disconnects.
import { kindOf } from "../arguments.ts"
import type { Connection } from "../connection.ts"
import { hasType } from "../errors.ts"
import { captureContext, isolatesRequests } from "../runtime.ts"
import { onAbort, settlesWithin } from "../time.ts"
import type { Webhooks } from "../webhooks.ts"
import type { Handler, ReceiverOptions, WebhookReceiver, WorkerOptions, WorkOptions } from "./options.ts"
import { Subscription } from "./subscription.ts"
import { Worker } from "./worker.ts"

export class Workers {
  readonly #connection: Connection
  readonly #webhooks: Webhooks
  readonly #running = new Set<Worker>()
  #disconnects = 0

  constructor(connection: Connection, webhooks: Webhooks) {
    this.#connection = connection
    this.#webhooks = webhooks
  }

  async work(name: string, pattern: string, handler: Handler<never>, options: WorkOptions): Promise<void> {
    check(name, pattern, handler, options)
    if (options.signal?.aborted) return
    const subscription = new Subscription(this.#connection, name, pattern, options)
    const worker = this.#track(new Worker(subscription, handler, options, options.untilIdle ? "idle" : "stopped"))
    await worker.ended.finally(onAbort(options.signal, () => worker.stop()))
  }

  async receiver(name: string, pattern: string, handler: Handler<never>, options: ReceiverOptions): Promise<WebhookReceiver> {
    check(name, pattern, handler, options)
    if (!options.url) throw new TypeError("a receiver needs the option url, at which Weir reaches it")
    const disconnects = this.#disconnects
    // A worker outlives the request that starts it, so it must not have that request's context, unless the runtime demands it.
    const inContext = captureContext()
    const subscription = new Subscription(this.#connection, name, pattern, options)
    await subscription.create()
    let worker: Worker | undefined
    return async (request, { waitUntil } = {}) => {
      try {
        await inContext(() => this.#webhooks.verify(request, { subscription: name, root: options.root }))
      } catch (error) {
        if (hasType(error, "invalid-webhook")) return new Response(error.message, { status: error.status })
        throw error
      }
      if (disconnects !== this.#disconnects) return new Response("the client is disconnected", { status: 503 })
      // One worker takes all that is ready. If it is just ending, Weir calls again.
      if (!worker || !this.#running.has(worker)) {
        worker = this.#track(inContext(() => new Worker(subscription, handler, options, "none-ready")))
        worker.ended.catch((error) => console.error(`weir-client: the receiver ${name} has failed:`, error))
      }
      const { ended } = worker
      if (waitUntil) waitUntil(ended.catch(() => {}))
      // A serverless host would freeze the work at the response. Weir shows an error status to operators.
      else if (await settlesWithin(subscription.leaseMs / 3, ended)) await ended
      return new Response(null, { status: 202 })
    }
  }

  async stopAll(): Promise<void> {
    this.#disconnects++
    for (const worker of this.#running) worker.stop()
    await Promise.allSettled([...this.#running].map((worker) => worker.ended))
  }

  #track(worker: Worker): Worker {
    // Where requests are isolated, a worker ends with its request, and no other may touch it.
    if (isolatesRequests()) return worker
    const forget = () => this.#running.delete(worker)
    this.#running.add(worker)
    worker.ended.then(forget, forget)
    return worker
  }
}

/** Checks the arguments that Weir does not see, or would take for something else. */
function check(name: unknown, pattern: unknown, handler: unknown, { concurrency }: WorkerOptions): void {
  if (typeof name !== "string") throw new TypeError(`a worker's name must be a string, not ${kindOf(name)}`)
  if (["", ".", ".."].includes(name)) throw new RangeError("a worker's name must not be empty, '.' or '..'")
  if (typeof pattern !== "string") throw new TypeError(`the pattern must be a string, not ${kindOf(pattern)}`)
  if (typeof handler !== "function") throw new TypeError(`the handler must be a function, not ${kindOf(handler)}`)
  if (concurrency != null && !(Number.isInteger(concurrency) && concurrency > 0)) throw new RangeError("concurrency must be a positive integer")
}
