// Filters messages, joins them for the text view, and searches the result. The search and the download share this.
import { isValid, type Json, unescaped } from "../messages/json"
import { concat, endOf, type Format, jsonIn, LINE_FEED, rowsOf, type Span } from "../messages/rows"
import type { Item, Selection } from "../messages/view"
import { Interpreter } from "../text/deltas"
import { Joiner, type Part } from "../text/join"
import { LineBuffer } from "./lines"
import { parseFilter, patternOf } from "./match"

/** What `unfinished` has made of a last line without a line feed. An idle search asks twice a second. */
interface Tentative {
  line: Span
  items: Item[]
}

export class Selector {
  private readonly filter?: (message: Json) => boolean
  private readonly pattern?: RegExp
  private readonly text?: { interpreter: Interpreter; joiner: Joiner }
  private readonly lines?: LineBuffer
  private readonly decoder = new TextDecoder()
  /** The end of the previous row: hex rows and the rows of a long line are cut anywhere, also within a match. */
  private lead = ""
  /** A row of plain text whose end is on the next page. */
  private carried?: Span
  private tentative?: Tentative
  /** The parts that a last line without a line feed has finished, until `add` returns them. */
  private finished: Part[] = []

  /** Throws if the filter is invalid. */
  constructor(
    private readonly format: Format,
    private readonly selection: Selection,
    maxPartCharacters?: number,
  ) {
    if (selection.where) this.filter = parseFilter(selection.where)
    if (selection.find) this.pattern = patternOf(selection.find)
    if (format === "lines") this.lines = new LineBuffer()
    if (selection.as === "text") {
      this.text = { interpreter: new Interpreter(format, selection.field), joiner: new Joiner(maxPartCharacters) }
    }
  }

  /** The items that the next span completes. */
  add(span: Span, atTail: boolean): Item[] {
    // Most pages have no match, and splitting them into messages costs more than searching them.
    if (this.format === "json" && !this.text && !this.hasMatch(span)) return []
    const rows = this.completeRows(span, atTail).filter((row) => this.passes(row))
    if (!this.text) return rows.filter((row) => this.hasMatch(row))
    return this.matching([...this.finished.splice(0), ...rows.flatMap((row) => this.join(row))])
  }

  /** The items that may still grow. At the tail, they include a last line without a line feed. */
  unfinished(atTail: boolean): Item[] {
    const line = atTail ? this.lines?.incomplete() : undefined
    if (line && line !== this.tentative?.line) this.tentative = { line, items: this.lastLine(line) }
    const parts = this.matching([...this.finished, ...(this.text?.joiner.unfinished() ?? [])])
    return [...parts, ...(line ? (this.tentative?.items ?? []) : [])]
  }

  private completeRows(span: Span, atTail: boolean): Span[] {
    if (this.lines) return rowsOf(this.lines.add(span), this.format)
    const rows = rowsOf(this.carried ? concat(this.carried, span) : span, this.format)
    const isCut = this.format === "text" && !atTail && span.bytes.at(-1) !== LINE_FEED
    this.carried = isCut ? rows.pop() : undefined
    return rows
  }

  private lastLine(line: Span): Item[] {
    if (!this.passes(line)) return []
    if (!this.text) return this.hasMatch(line) ? [line] : []
    // A whole message cannot grow, and may continue a reply.
    if (isValid(jsonIn(line, this.format)?.source ?? "")) {
      this.lines?.clear()
      this.finished.push(...this.join(line))
      return []
    }
    const joiner = new Joiner()
    const finished = joiner.add(new Interpreter(this.format).deltasOf(line), line.start, endOf(line))
    return this.matching([...finished, ...joiner.unfinished()])
  }

  private passes(row: Span): boolean {
    if (!this.filter) return true
    const json = jsonIn(row, this.format)
    return json !== undefined && this.filter(json)
  }

  private join(row: Span): Part[] {
    return this.text?.joiner.add(this.text.interpreter.deltasOf(row), row.start, endOf(row)) ?? []
  }

  private matching(parts: Part[]): Part[] {
    return parts.filter(
      ({ name = "", lead = "", text }) => this.matches(this.overlap(lead) + text) || this.matches(name),
    )
  }

  private hasMatch(row: Span): boolean {
    if (!this.pattern) return true
    if (this.format === "json") return this.matches(this.decoder.decode(row.bytes.subarray(0, -1)))
    if (this.format === "lines") return this.pattern.test(this.decoder.decode(row.bytes))
    const text = this.lead + this.decoder.decode(row.bytes, { stream: true })
    this.lead = this.overlap(text)
    return this.pattern.test(text)
  }

  /** Whether text that may be JSON has a match, as it was written or as a reader sees it. */
  private matches(text: string): boolean {
    if (!this.pattern) return true
    return this.pattern.test(text) || (text.includes("\\") && this.pattern.test(unescaped(text)))
  }

  /** As much of a text's end as can begin a match without containing one. */
  private overlap(text: string): string {
    return text.slice(Math.max(0, text.length + 1 - (this.selection.find?.length ?? 1)))
  }
}
