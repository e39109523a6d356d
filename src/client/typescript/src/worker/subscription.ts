// A worker's requests to its subscription.
import type { Call, Connection } from "../connection.ts"
import type { Credential } from "../credential.ts"
import { hasType, WeirError } from "../errors.ts"
import { JSON_TYPE } from "../messages.ts"
import { streamPath } from "../names.ts"
import { randomId } from "../producer.ts"
import { builtin } from "../runtime.ts"
import type { ReceiverOptions, WorkerOptions } from "./options.ts"

const DEFAULT_LEASE_MS = 30_000

export interface TakenStream {
  path: string
  epoch: number
  offset: string
  attempt: number
  incarnation?: string
  missed?: boolean
  closed?: boolean
  deleted?: boolean
}

export interface Taken {
  streams: TakenStream[]
  fence: string
  idle: boolean
}

export interface StreamReport {
  path: string
  epoch: number
  offset?: string
  closed?: boolean
  deleted?: boolean
  done?: boolean
  error?: string
}

export class Subscription {
  readonly connection: Connection
  readonly name: string
  readonly leaseMs: number
  /** Whether Weir is known to have it. */
  exists = false
  readonly #credential: Credential
  readonly #root: string | undefined
  readonly #path: string
  readonly #settings: object
  readonly #worker = workerName()

  constructor(connection: Connection, name: string, pattern: string, options: WorkerOptions & Partial<ReceiverOptions>) {
    const { root, start, url, headers } = options
    this.connection = connection
    this.name = name
    this.leaseMs = options.leaseMs ?? DEFAULT_LEASE_MS
    this.#credential = connection.credential()
    this.#root = root
    this.#path = `${root ? streamPath(root) : "/v1/stream"}/__ds/subscriptions/${encodeURIComponent(name)}`
    this.#settings = { type: "worker", pattern, start, lease_ttl_ms: this.leaseMs, webhook: url ? { url, headers } : undefined }
  }

  nameOf({ path }: TakenStream): string {
    return (this.#root ? `${this.#root}/` : "") + decodeURIComponent(path)
  }

  /** Sends any request of a worker. All of them may be repeated: at worst, streams wait for the end of a lease that nobody has. */
  call(call: Call): Promise<Response> {
    return this.connection.call({ ...call, credential: this.#credential, isIdempotent: true })
  }

  async create(signal?: AbortSignal): Promise<void> {
    await this.#send("PUT", "", this.#settings, "id", signal)
    this.exists = true
  }

  take(maxStreams: number, waitMs: number, signal: AbortSignal): Promise<Taken> {
    return this.#post("/take", { worker: this.#worker, max_streams: maxStreams, wait_ms: waitMs }, "streams", signal)
  }

  /** Returns the paths of the streams that this worker no longer has. */
  async report(streams: StreamReport[], signal: AbortSignal): Promise<string[]> {
    return (await this.#post<{ lost: string[] }>("/report", { streams }, "lost", signal)).lost
  }

  async #post<Result>(operation: string, body: object, field: string, signal: AbortSignal): Promise<Result> {
    try {
      return await this.#send("POST", operation, body, field, signal)
    } catch (error) {
      if (!hasType(error, "forbidden")) throw error
    }
    // When its creator's credentials expire, a subscription is suspended until valid ones confirm it.
    await this.create(signal)
    return this.#send("POST", operation, body, field, signal)
  }

  async #send<Result>(method: string, operation: string, body: object, field: string, signal?: AbortSignal): Promise<Result> {
    const path = this.#path + operation
    const response = await this.call({ method, path, headers: { "content-type": JSON_TYPE }, body: JSON.stringify(body), signal, init: {} })
    const result = await response.json().catch(() => undefined)
    if (result?.[field] === undefined) throw new WeirError("unknown", `${method} ${path}: check that the URL points to Weir`, { status: response.status })
    return result
  }
}

/** Operators see it beside the streams that this process has. Deno would ask for a permission, and edge runtimes have no host. */
function workerName(): string {
  const { process } = globalThis as { process?: { pid?: number } }
  const host = "Deno" in globalThis ? undefined : builtin<{ hostname(): string }>("node:os")
  return host ? `${host.hostname()}-${process?.pid}` : randomId().slice(0, 8)
}
