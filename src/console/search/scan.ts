// Reads a stream of any length, one page at a time.
import { ApiError } from "../api/error"
import { formatOffset } from "../api/offset"
import type { StreamRef } from "../api/streams"
import { type Page, readPage } from "../messages/read"
import { concat, endOf, formatOf, LINE_FEED, slice, type Span } from "../messages/rows"

const PAGE_BYTES = 1024 * 1024
const ATTEMPTS = 10
const RETRY_MS = 1000

export class Scan {
  /** The beginning of a line whose end is on the next page. */
  private carried?: Span

  /** Without a `position` it starts at the beginning. */
  constructor(
    private readonly stream: StreamRef,
    public position?: number,
    private readonly end = Infinity,
  ) {}

  /** The next whole rows. If it fails or is aborted, it can be called again. */
  async next(signal: AbortSignal): Promise<{ span: Span; upToDate: boolean; closed: boolean }> {
    const page = await this.read(signal)
    signal.throwIfAborted()
    const fresh = slice(page, this.position ?? page.start, this.end)
    const span = this.carried ? concat(this.carried, fresh) : fresh
    this.position = endOf(fresh)

    const cutLine = span.bytes.length - span.bytes.lastIndexOf(LINE_FEED) - 1
    const continues = !page.upToDate && this.position < this.end
    const carries = formatOf(this.stream.contentType) === "text" && continues && cutLine < PAGE_BYTES
    this.carried = carries ? slice(span, this.position - cutLine) : undefined
    return { span: slice(span, span.start, this.carried?.start), upToDate: page.upToDate, closed: page.closed }
  }

  /** A long scan should outlast an election or a rate limit. */
  private async read(signal: AbortSignal): Promise<Page> {
    const offset = this.position === undefined ? "-1" : formatOffset(this.position)
    for (let attempt = 1; ; attempt++) {
      try {
        return await readPage(this.stream, { offset, max_bytes: PAGE_BYTES }, signal)
      } catch (error) {
        if (attempt === ATTEMPTS || !ApiError.from(error).transient) throw error
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS))
      }
    }
  }
}
