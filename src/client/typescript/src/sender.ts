// Decides when the jobs of a client's writers are sent, and which of them share a request. They leave in rounds of requests, which
// wait for earlier ones (`rounds.ts`). So a lone message waits for nothing, and a busy node gets fewer and fuller requests.
import { encodeItem } from "./bulk.ts"
import type { Connection } from "./connection.ts"
import { Bulk, Delivery, Job, type Source } from "./delivery.ts"
import { Rounds } from "./rounds.ts"
import type { Routes } from "./routes.ts"
import { afterThisTurn, isolatesRequests, TIMER_ERROR_MS, unref, type Timer } from "./runtime.ts"
import { Singles } from "./singles.ts"

/** A larger batch, in bytes or characters, gets a request of its own, as the others would wait for its upload. */
const MAX_ITEM_SIZE = 32 * 1024
/** Pauses end at multiples of this, so that repeated jobs share requests. */
const REPEAT_SLOT_MS = 50
/** How often idle writers get a turn. */
export const TICK_MS = 200

export type OnTick = (now: number, tick: number) => void

export class Sender {
  /** The least time between the checks of an idle writer. Hosts that isolate requests also limit the outgoing ones. */
  readonly checkIntervalMs: number
  readonly #connection: Connection
  readonly #intervalMs: number
  readonly #delivery: Delivery
  /** Jobs for the first round after the interval. */
  readonly #waiting = new Set<Job>()
  /** Jobs for the next round. */
  #urgent: Job[] = []
  #intervalBeganAt = -Infinity
  readonly #rounds = new Rounds()
  #roundTimer: Timer | undefined
  #isAboutToSend = false
  readonly #singleWrites: Singles
  readonly #singleChecks: Singles
  readonly #watchers = new Set<OnTick>()
  #tickTimer: Timer | undefined

  /** `intervalMs` is the least time between two rounds with jobs that are not hurried. */
  constructor(connection: Connection, routes: Routes, intervalMs: number) {
    this.#intervalMs = intervalMs
    this.checkIntervalMs = isolatesRequests() ? connection.sendIntervalMs : 0
    this.#connection = connection
    this.#delivery = new Delivery(connection, routes, (job, pauseMs) => this.#repeat(job, pauseMs))
    // The bulk route may be back by then.
    const onTurn = () => void this.#send([])
    this.#singleWrites = new Singles(connection.writePacer, this.#delivery, onTurn)
    this.#singleChecks = new Singles(connection.checkPacer, this.#delivery, onTurn)
  }

  /** Queues a job. */
  add(source: Source): Job {
    const job = new Job(source)
    this.#waiting.add(job)
    if (this.#waiting.size === 1) this.#scheduleRound()
    return job
  }

  /** Lets a job leave before the interval is over, unless it has left. */
  hurry(job: Job): void {
    if (this.#waiting.delete(job)) this.#addUrgent(job)
  }

  /** Calls a function on every tick. That does not keep a process running. */
  watch(onTick: OnTick): void {
    this.#watchers.add(onTick)
    if (this.#tickTimer !== undefined) return
    let tick = 0
    this.#tickTimer = setInterval(() => {
      const now = performance.now()
      tick++
      for (const watcher of this.#watchers) watcher(now, tick)
    }, TICK_MS)
    unref(this.#tickTimer)
  }

  unwatch(onTick: OnTick): void {
    this.#watchers.delete(onTick)
    if (this.#watchers.size > 0) return
    clearInterval(this.#tickTimer)
    this.#tickTimer = undefined
  }

  #repeat(job: Job, pauseMs: number): void {
    if (pauseMs === 0) return this.#addUrgent(job)
    const now = performance.now()
    const at = Math.ceil((now + pauseMs) / REPEAT_SLOT_MS) * REPEAT_SLOT_MS
    const timer = setTimeout(() => this.#addUrgent(job), Math.ceil(at - now))
    if (job.source.isBackground) unref(timer)
  }

  #addUrgent(job: Job): void {
    if (this.#urgent.push(job) === 1) this.#scheduleRound()
  }

  #intervalEndsAt(now: number): number {
    return this.#intervalBeganAt + Math.max(this.#intervalMs, this.#connection.throttle.intervalMs(now))
  }

  #scheduleRound(): void {
    if (this.#isAboutToSend) return
    clearTimeout(this.#roundTimer)
    if (this.#waiting.size === 0 && this.#urgent.length === 0) return
    const now = performance.now()
    const ms = Math.max(this.#rounds.freeAt(), this.#urgent.length > 0 ? now : this.#intervalEndsAt(now)) - now
    if (ms >= TIMER_ERROR_MS) {
      this.#roundTimer = setTimeout(() => this.#scheduleRound(), Math.round(ms))
      return
    }
    this.#isAboutToSend = true
    // The other messages of this turn share the request.
    afterThisTurn(() => void this.#sendRound())
  }

  async #sendRound(): Promise<void> {
    const now = performance.now()
    const jobs = this.#urgent
    this.#urgent = []
    if (this.#waiting.size > 0 && this.#intervalEndsAt(now) - now < TIMER_ERROR_MS) {
      for (const job of this.#waiting) jobs.push(job)
      this.#waiting.clear()
      this.#intervalBeganAt = now
    }
    const round = this.#rounds.begin(now)
    this.#isAboutToSend = false
    this.#scheduleRound()
    const requests = this.#send(jobs)
    for (const request of requests) await request
    const hasWritten = requests.length > 0 && jobs.some((job) => !job.source.isCheck && job.progress.failures === 0)
    this.#rounds.end(round, performance.now(), hasWritten)
    this.#scheduleRound()
  }

  /** Returns the requests that the next round waits for. Repetitions and single requests are likely to be slow. */
  #send(jobs: Job[]): Promise<void>[] {
    const bulks: Bulk[] = []
    const all = this.#singleWrites.waiting.concat(this.#singleChecks.waiting, jobs)
    const singles = this.#pack(all, bulks)
    const sent = bulks.map((bulk) => this.#delivery.sendBulk(bulk))
    this.#singleWrites.send(singles.filter((job) => !job.source.isCheck))
    this.#singleChecks.send(singles.filter((job) => job.source.isCheck))
    return sent.filter((_, index) => !bulks[index]?.isRepeated)
  }

  /** Distributes jobs over bulk requests. Returns those that need a single request. */
  #pack(jobs: Job[], bulks: Bulk[]): Job[] {
    const singles: Job[] = []
    const byToken = new Map<unknown, Bulk[]>()
    for (const job of jobs) {
      const { caller } = job.source
      const node = this.#connection.nodes.choose(job.source.detour)
      if (!caller.mayShare || !this.#delivery.hasRoute(node)) {
        singles.push(job)
        continue
      }
      const item = job.source.item()
      if (!item) continue
      if (job.isSingle || (item.body?.length ?? 0) > MAX_ITEM_SIZE) {
        singles.push(job)
        continue
      }
      const encoded = encodeItem(item)
      const timeoutMs = this.#connection.timeoutMs(job.progress, job.source.timeoutMs)
      // What has failed is likely to be slow, and a proxy may hold a response back until it is complete.
      const isRepeated = job.progress.failures > 0
      const { identity } = caller.credential
      const candidates = byToken.get(identity) ?? []
      let bulk = candidates.findLast((bulk) => bulk.node === node && bulk.timeoutMs === timeoutMs && bulk.isRepeated === isRepeated)
      if (!bulk?.hasRoomFor(encoded)) {
        bulk = new Bulk(caller, node, timeoutMs, isRepeated)
        candidates.push(bulk)
        byToken.set(identity, candidates)
        bulks.push(bulk)
      }
      bulk.add(job, item.template, encoded)
    }
    return singles
  }
}
