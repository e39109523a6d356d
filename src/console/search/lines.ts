// Puts lines together again that the pages of a scan have cut.
import { formatBytes } from "../lib/format"
import { concat, endOf, LINE_FEED, slice, type Span } from "../messages/rows"

/** Half of the longest string that Chromium can hold. */
const MAX_LINE_BYTES = 256e6

export class LineBuffer {
  /** The pieces of a line whose end has not come yet. */
  private pieces: Span[] = []

  /** The lines that the next span completes. Throws rather than cut a line that the browser cannot hold. */
  add(span: Span): Span {
    const start = this.pieces[0]?.start ?? span.start
    const firstEnd = span.start + (span.bytes.indexOf(LINE_FEED) + 1 || span.bytes.length)
    if (firstEnd - start > MAX_LINE_BYTES) {
      throw new Error(
        `The line at offset ${start} is longer than ${formatBytes(MAX_LINE_BYTES)}, which is more than the browser can hold. ` +
          "A download of the raw view without a search or filter has no such limit.",
      )
    }
    const end = span.start + span.bytes.lastIndexOf(LINE_FEED) + 1
    const complete = slice(span, span.start, end)
    const lines = end > span.start ? concat(...this.pieces.splice(0), complete) : complete
    if (end < endOf(span)) this.pieces.push(slice(span, end))
    return lines
  }

  /** The last line so far, if it has no line feed. */
  incomplete(): Span | undefined {
    if (this.pieces.length > 1) this.pieces = [concat(...this.pieces)]
    return this.pieces[0]
  }

  clear(): void {
    this.pieces = []
  }
}
