// Turns the spans that the viewer reads into pages of text.
import { endOf, type Format, rowsOf, slice, type Span } from "../messages/rows"
import { type Delta, Interpreter } from "./deltas"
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
  private interpreter?: Interpreter

  constructor(
    private readonly format: Format,
    private readonly field?: string,
  ) {}

  /**
   * The parts of a span, and the span that they cover. The part at the edge `cut` is probably incomplete, so it is left
   * to the next page, unless it fills most of this one.
   */
  of(span: Span, cut?: "start" | "end"): { span: Span; parts: Part[] } {
    // The interpreter can only go on from where it is.
    if (!this.interpreter || !this.known.has(span.start)) {
      this.interpreter = new Interpreter(this.format, this.field)
      this.known.clear()
    }
    const { interpreter } = this
    const messages = rowsOf(span, this.format).map((row) => this.message(row, interpreter))
    this.known = new Map(messages.map((message) => [message.start, message]))
    const parts = join(messages)
    const middle = span.start + span.bytes.length / 2
    // Other fields stay with the part that they follow.
    const edges = parts.filter(({ kind }) => kind !== "rest")
    const firstEnd = edges[0]?.end ?? Infinity
    const lastStart = edges.at(-1)?.start ?? 0
    if (cut === "start" && edges[1] && firstEnd < middle) span = slice(span, edges[1].start)
    else if (cut === "end" && edges[1] && lastStart > middle) span = slice(span, span.start, lastStart)
    else return { span, parts }
    return { span, parts: join(messages.filter(({ start }) => start >= span.start && start < endOf(span))) }
  }

  private message(row: Span, interpreter: Interpreter): Message {
    const known = this.known.get(row.start)
    // The last line of a text stream may have grown.
    if (known?.end === endOf(row)) return known
    return { start: row.start, end: endOf(row), deltas: interpreter.deltasOf(row) }
  }
}
