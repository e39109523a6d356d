// Filters messages, joins them for the text view, and searches the result. The search and the download share this.
import type { Json } from "../messages/json"
import { endOf, type Format, jsonIn, rowsOf, type Span } from "../messages/rows"
import type { Item, Selection } from "../messages/view"
import { deltasOf } from "../text/deltas"
import { Joiner, type Part } from "../text/join"
import { parseFilter, patternOf, unescaped } from "./match"

export class Selector {
  private readonly filter?: (message: Json) => boolean
  private readonly pattern?: RegExp
  private readonly joiner?: Joiner
  private readonly decoder = new TextDecoder()
  /** The end of the previous row: hex rows and long lines are cut anywhere, also within a match. */
  private lead = ""

  /** Throws if the filter is invalid. */
  constructor(
    private readonly format: Format,
    private readonly selection: Selection,
  ) {
    if (selection.where) this.filter = parseFilter(selection.where)
    if (selection.find) this.pattern = patternOf(selection.find)
    if (selection.as === "text") this.joiner = new Joiner()
  }

  /** The items that the next span completes. */
  add(span: Span): Item[] {
    // Most pages have no match, and splitting them into messages costs more than searching them.
    if (this.format === "json" && !this.joiner && !this.hasMatch(span)) return []
    return rowsOf(span, this.format).flatMap((row): Item[] => {
      const json = this.filter || this.joiner ? jsonIn(row, this.format) : undefined
      if (this.filter && !(json && this.filter(json))) return []
      if (!this.joiner) return this.hasMatch(row) ? [row] : []
      return json ? this.matching(this.joiner.add(deltasOf(json, this.selection.field), row.start, endOf(row))) : []
    })
  }

  /** The items that may still grow. */
  unfinished(): Item[] {
    return this.matching(this.joiner?.unfinished() ?? [])
  }

  private matching(parts: Part[]): Part[] {
    const { pattern } = this
    if (!pattern) return parts
    return parts.filter(
      ({ name = "", lead = "", text }) => pattern.test(this.overlap(lead) + text) || pattern.test(name),
    )
  }

  private hasMatch(row: Span): boolean {
    if (!this.pattern) return true
    if (this.format === "json") {
      const source = this.decoder.decode(row.bytes.subarray(0, -1))
      return this.pattern.test(source) || (source.includes("\\") && this.pattern.test(unescaped(source)))
    }
    const text = this.lead + this.decoder.decode(row.bytes, { stream: true })
    this.lead = this.overlap(text)
    return this.pattern.test(text)
  }

  /** As much of a text's end as can begin a match without containing one. */
  private overlap(text: string): string {
    return text.slice(Math.max(0, text.length + 1 - (this.selection.find?.length ?? 1)))
  }
}
