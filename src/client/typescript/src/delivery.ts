// Makes one attempt at the sender's jobs, in a bulk request or singly, and decides what becomes of each.
import { bulkCall, errorOfResult, errorWithoutResult, MAX_ITEMS, MAX_REQUEST_SIZE, singleCall } from "./bulk.ts"
import type { Item, Line, Result, Template } from "./bulk.ts"
import type { Caller } from "./caller.ts"
import type { Connection, Outcome, Target } from "./connection.ts"
import { isProblem, type WeirError } from "./errors.ts"
import type { Detour } from "./nodes.ts"
import { isWorthRepeating, Progress } from "./repeat.ts"
import type { Routes } from "./routes.ts"

/** A writer's side of a job. */
export interface Source {
  caller: Caller
  /** How long a node may be silent at most. */
  timeoutMs: number
  /** All jobs of a writer share it, so that they go to a node that reaches its group. */
  detour: Detour
  /** Whether the process may exit instead of repeating the job. */
  isBackground: boolean
  /** Whether it only asks if the stream is still open. */
  isCheck: boolean
  /** Called for each attempt, when its request is built. Without an item, the job is dropped. */
  item(): Item | undefined
  onSuccess(result: Result): void
  onFailure(error: unknown): void
}

/** A batch, a keep-alive or a check, through all its attempts. */
export class Job {
  readonly source: Source
  readonly progress: Progress
  /** Whether it needs a request of its own. */
  isSingle = false

  constructor(source: Source) {
    this.source = source
    this.progress = new Progress(source.detour)
  }
}

interface Entry {
  job: Job
  template: Template
  /** Its own writer's promise of the request's token, which a 401 discards. */
  secret: Target["secret"]
}

/** The content of one bulk request. All its jobs have the same token. */
export class Bulk {
  readonly items: string[] = []
  /** By the index of their item. Each is cleared once it has a result. */
  readonly entries: (Entry | undefined)[] = []
  readonly progress = new Progress()
  /** That of its first job. */
  readonly caller: Caller
  readonly node: string
  readonly timeoutMs: number
  readonly isRepeated: boolean
  hasReachedRoute = false
  #size = 0

  constructor(caller: Caller, node: string, timeoutMs: number, isRepeated: boolean) {
    this.caller = caller
    this.node = node
    this.timeoutMs = timeoutMs
    this.isRepeated = isRepeated
  }

  hasRoomFor(item: string): boolean {
    return this.items.length < MAX_ITEMS && this.#size + item.length <= MAX_REQUEST_SIZE
  }

  add(job: Job, template: Template, item: string): void {
    const { caller } = job.source
    const { credential } = caller
    this.entries.push({ job, template, secret: credential.isReady ? credential.get() : caller.run(() => credential.get()) })
    this.items.push(item)
    this.#size += item.length
  }

  unanswered(): Entry[] {
    return this.entries.filter((entry) => entry !== undefined)
  }

  hasKeepAlive(): boolean {
    return this.unanswered().some(({ job }) => job.source.isBackground && !job.source.isCheck)
  }
}

/** Its methods never reject: each job succeeds, fails or is handed to `repeat`. */
export class Delivery {
  readonly #connection: Connection
  readonly #routes: Routes
  readonly #repeat: (job: Job, pauseMs: number) => void

  constructor(connection: Connection, routes: Routes, repeat: (job: Job, pauseMs: number) => void) {
    this.#connection = connection
    this.#routes = routes
    this.#repeat = repeat
  }

  hasRoute(node: string): boolean {
    return this.#routes.of(node).state !== "missing"
  }

  sendSingle(job: Job): Promise<void> {
    return job.source.caller.run(() => this.#sendSingle(job))
  }

  sendBulk(bulk: Bulk): Promise<void> {
    return bulk.caller.run(() => this.#sendBulk(bulk))
  }

  async #sendSingle(job: Job): Promise<void> {
    const { source, progress } = job
    const item = source.item()
    if (!item) return
    const target = this.#connection.target(this.#connection.nodes.choose(source.detour), source.caller.credential)
    const timeoutMs = this.#connection.timeoutMs(progress, source.timeoutMs)
    try {
      const { response, error } = await this.#connection.attempt(target, singleCall(item), progress, timeoutMs)
      if (error) return this.#repeatOrFail(job, target, error)
      const { status, headers } = response as Response
      this.#succeed(job, target, { status, headers: Object.fromEntries(headers) })
      void this.#routes.of(target.node).probe(this.#connection, target, item.template.stream)
    } catch (error) {
      source.onFailure(error)
    }
  }

  async #sendBulk(bulk: Bulk): Promise<void> {
    const target = this.#connection.target(bulk.node, bulk.caller.credential)
    const route = this.#routes.of(target.node)
    const wasWorking = route.state === "working"
    const onRoute = () => {
      bulk.hasReachedRoute = true
      route.confirm()
    }
    const call = bulkCall(bulk.items, onRoute, (line) => this.#handleLine(bulk, target, line))
    // At a silent node, the time for the upload could outlast a writer timeout. A repetition gets it, as the network may be slow.
    call.hasStrictTimeout = !bulk.isRepeated && bulk.hasKeepAlive()
    try {
      const outcome = await this.#connection.attempt(target, call, bulk.progress, bulk.timeoutMs)
      if (isRefusal(outcome)) this.#handleRefusal(bulk, target, outcome.error)
      else this.#handleUnanswered(bulk, target, outcome.error, wasWorking)
    } catch (error) {
      for (const { job } of bulk.unanswered()) job.source.onFailure(error)
    }
  }

  #handleLine({ entries }: Bulk, target: Target, line: Line): void {
    const entry = entries[line.item]
    if (!entry) return
    entries[line.item] = undefined
    const { job, template } = entry
    try {
      if (line.status < 300) this.#succeed(job, target, line)
      else this.#repeatOrFail(job, targetOf(entry, target), errorOfResult(line, template, target.node, job.progress))
    } catch (error) {
      job.source.onFailure(error)
    }
  }

  /** A refusal of the whole request says nothing about its items. Unless a new token may help, single requests decide. */
  #handleRefusal(bulk: Bulk, target: Target, error: WeirError | undefined): void {
    const isTokenRefused = error?.status === 401 && isProblem(error.headers)
    for (const entry of bulk.unanswered()) {
      const { job } = entry
      job.isSingle = !isTokenRefused || this.#connection.pauseAfter(error, targetOf(entry, target), job.progress) === undefined
      if (job.isSingle) this.#routes.of(target.node).state = "missing"
      this.#repeat(job, 0)
    }
  }

  #handleUnanswered(bulk: Bulk, target: Target, failure: WeirError | undefined, wasWorking: boolean): void {
    const unanswered = bulk.unanswered()
    const hasNoResult = unanswered.length === bulk.items.length
    const mayLackRoute = !bulk.hasReachedRoute && !(failure && isProblem(failure.headers))
    if (mayLackRoute) this.#routes.of(target.node).state = wasWorking ? "unproven" : "missing"
    for (const { job, template } of unanswered) {
      const { progress } = job
      progress.timeouts += bulk.progress.timeouts
      progress.isOutcomeUnknown ||= template.method === "POST" && (!failure || bulk.progress.isOutcomeUnknown)
      const error = errorWithoutResult(failure, template, progress)
      const pauseMs = this.#connection.pauseAfter(error, target, progress)
      // A proxy that buffers responses holds all results back for one slow item, and would do so again. A first timeout may only
      // mean a lost node, after which single requests would be too slow for many writers.
      const mayBeHeldBack = hasNoResult && progress.timeouts > 1 && unanswered.length > 1
      job.isSingle = mayBeHeldBack || pauseMs === undefined
      // No job fails only because the route is missing.
      if (pauseMs !== undefined || (mayLackRoute && !wasWorking)) this.#repeat(job, pauseMs ?? 0)
      else job.source.onFailure(error)
    }
  }

  #succeed({ source }: Job, { node }: Target, result: Result): void {
    this.#connection.nodes.noteServed(node, source.detour)
    source.onSuccess(result)
  }

  #repeatOrFail(job: Job, target: Target, error: WeirError): void {
    const pauseMs = this.#connection.pauseAfter(error, target, job.progress)
    if (pauseMs === undefined) job.source.onFailure(error)
    else this.#repeat(job, pauseMs)
  }
}

function targetOf({ job, secret }: Entry, request: Target): Target {
  return { ...request, credential: job.source.caller.credential, secret }
}

/** Whether a bulk request got a final response that has no results. */
function isRefusal({ response, error }: Outcome): boolean {
  return response !== undefined && !isWorthRepeating(response.status, error?.type)
}
