// Turns the spans that the viewer reads into pages of text.
import { endOf, type Format, jsonIn, rowsOf, slice, type Span } from "../messages/rows"
import { type Delta, deltasOf } from "./deltas"
import { Joiner, type Part } from "./join"

interface Message {
  start: number
  end: number
  deltas: Delta[]
}

function join(messages: Message[]): Part[] {
  const joiner = new Joiner()
  return [...messages.flatMap(({ deltas, start, end }) => joiner.add(deltas, start, end)), ...joiner.unfinished()]
}

export class TextPages {
  /** The messages of the last page, by their start. A live page has most of them again. */
  private known = new Map<number, Message>()

  constructor(
    private readonly format: Format,
    private readonly field?: string,
  ) {}

  /**
   * The parts of a span, and the span that they cover. The part at the edge `cut` is probably incomplete, so it is left
   * to the next page, unless it fills most of this one.
   */
  of(span: Span, cut?: "start" | "end"): { span: Span; parts: Part[] } {
    const messages = rowsOf(span, this.format).map((row) => this.message(row))
    this.known = new Map(messages.map((message) => [message.start, message]))
    const parts = join(messages)
    const middle = span.start + span.bytes.length / 2
    const [first, last] = [parts[0]?.end ?? Infinity, parts.at(-1)?.start ?? 0]
    if (cut === "start" && parts.length > 1 && first < middle) span = slice(span, parts[1]?.start ?? first)
    else if (cut === "end" && parts.length > 1 && last > middle) span = slice(span, span.start, last)
    else return { span, parts }
    return { span, parts: join(messages.filter(({ start }) => start >= span.start && start < endOf(span))) }
  }

  private message(row: Span): Message {
    const known = this.known.get(row.start)
    // The last line of a text stream may have grown.
    if (known?.end === endOf(row)) return known
    const json = jsonIn(row, this.format)
    return { start: row.start, end: endOf(row), deltas: json ? deltasOf(json, this.field) : [] }
  }
}
