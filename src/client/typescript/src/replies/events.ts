// How a reply of any JSON events is stored and sent.
import { WeirError } from "../errors.ts"
import { encodeJson } from "../messages.ts"
import { warnOnce } from "../warn.ts"
import { END } from "./event-id.ts"
import { reporter, withJson, type EndState, type Format, type ReplyBatch, type ReplyState, type View, type WithJson } from "./format.ts"
import type { PageEventOptions } from "./options.ts"

/** The field of the package's own messages. Events are stored as they are, unless they could be taken for one of those. */
const MARK = "weir-reply"
const STORED_STATES: unknown[] = ["complete", "failed", "interrupted"]
/** How soon an `EventSource` reconnects. Its own default is 3 s. */
const RETRY_MS = 500

export const EVENTS: Format<unknown> = {
  claim: { [MARK]: "begin" },
  ending: (state) => [{ [MARK]: state }],
}

export function messageOf(event: unknown): WithJson<unknown> {
  let plain = withJson(event)
  if (plain.json.includes("{}")) plain = withJson(JSON.parse(JSON.stringify(event, withContent)))
  return plain.json.includes(`"${MARK}"`) ? withJson({ [MARK]: "event", event: JSON.parse(plain.json) }) : plain
}

/** JSON would turn each of these into `{}`. */
function withContent(_: string, value: unknown): unknown {
  if (value instanceof Promise) throw new TypeError("an event has a Promise: await it")
  if (value instanceof Error && Object.keys(value).length === 0) {
    warnOnce("an event has an Error, of which a page gets only the name: its message may have secrets. Yield a text of your own.")
    return { name: value.name }
  }
  if (value instanceof Map) return Object.fromEntries(value)
  return value instanceof Set ? [...value] : value
}

function markOf(message: unknown): unknown {
  return (message as { [MARK]?: unknown } | null)?.[MARK]
}

/** Takes the events and the state of a reply from consecutive batches of its stream. */
export class EventReader {
  state: ReplyState = "streaming"
  /** How many events it has read. */
  count = 0
  readonly #name: string
  #hasClaim = false

  constructor(name: string) {
    this.#name = name
  }

  add({ messages, closed, abandoned }: ReplyBatch<unknown>): unknown[] {
    const events: unknown[] = []
    for (const message of messages) {
      const mark = markOf(message)
      if (!this.#hasClaim) this.#requireClaim(mark)
      else if (STORED_STATES.includes(mark)) this.state = mark as EndState
      else events.push(mark === "event" ? (message as { event: unknown }).event : message)
    }
    this.count += events.length
    if (closed && this.state === "streaming") this.state = abandoned ? "interrupted" : "stopped"
    return events
  }

  #requireClaim(mark: unknown): void {
    if (mark !== "begin") throw new WeirError("invalid-reply", `${this.#name} was not written by replies.begin or replies.write`)
    this.#hasClaim = true
  }
}

/** Ids count events, because an event is sent before it has an offset. */
export class EventView implements View<unknown> {
  readonly headers = { "content-type": "text/event-stream", "x-accel-buffering": "no" }
  readonly opening = `retry: ${RETRY_MS}\n\n`
  readonly #reader: EventReader
  readonly #incarnation: string
  readonly #options: PageEventOptions
  readonly #seen: number

  /** The page has `seen` so many events already. */
  constructor(name: string, incarnation: string, options: PageEventOptions, seen = 0) {
    this.#reader = new EventReader(name)
    this.#seen = seen
    this.#incarnation = incarnation
    this.#options = options
  }

  get hasEnded(): boolean {
    return this.#reader.state !== "streaming"
  }

  isFinal(message: unknown): boolean {
    return STORED_STATES.includes(markOf(message))
  }

  events(batch: ReplyBatch<unknown>, known?: WithJson<unknown>): string {
    let number = this.#reader.count
    let text = ""
    for (const event of this.#reader.add(batch)) {
      number++
      if (number <= this.#seen) continue
      const json = known && event === known.message ? known.json : JSON.stringify(event)
      text += `id: ${this.#incarnation}:${number}\ndata: ${json}\n\n`
    }
    return text
  }

  closing(): string {
    const { state: known, count } = this.#reader
    // No page has seen more than a complete reply has, unless its events were those of another.
    const isCutOff = known === "streaming" || (known === "complete" && count < this.#seen)
    const state = isCutOff ? "interrupted" : known
    const fields = this.#ownEnd(state) ?? `event: ${END}\ndata: ${JSON.stringify({ state })}\n`
    return `id: ${this.#incarnation}:${END}\n${fields}\n`
  }

  /** Whether this last batch and the end have no data for the page. Firefox and Safari would drop the end's id, and ask again. */
  isEmpty(batch: ReplyBatch<unknown> | undefined): boolean {
    return !(batch && this.events(batch)) && !this.closing().includes("\ndata: ")
  }

  /** The fields of the application's own last event. If that fails, the page must still get an end. */
  #ownEnd(state: EndState): string | undefined {
    const { endEvent } = this.#options
    if (!endEvent) return undefined
    try {
      const event = endEvent(state)
      return event === undefined ? "" : `data: ${encodeJson(event)}\n`
    } catch (error) {
      void reporter(this.#options)(error)
      return undefined
    }
  }
}
