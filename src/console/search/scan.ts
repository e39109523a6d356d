// Reads a stream of any length, one page at a time.
import { formatOffset } from "../api/offset"
import type { StreamRef } from "../api/streams"
import { retrying } from "../lib/retry"
import { readPage } from "../messages/read"
import { endOf, slice, type Span } from "../messages/rows"

const PAGE_BYTES = 1024 * 1024

export class Scan {
  /** Without a `position` it starts at the beginning. */
  constructor(
    private readonly stream: StreamRef,
    public position?: number,
    private readonly end = Infinity,
  ) {}

  /** The next page, which may end within a line. If it fails or is aborted, it can be called again. */
  async next(signal: AbortSignal): Promise<{ span: Span; upToDate: boolean; closed: boolean }> {
    const offset = this.position === undefined ? "-1" : formatOffset(this.stream, this.position)
    const page = await retrying(() => readPage(this.stream, { offset, max_bytes: PAGE_BYTES }, signal))
    signal.throwIfAborted()
    const span = slice(page, this.position ?? page.start, this.end)
    this.position = endOf(span)
    return { span, upToDate: page.upToDate, closed: page.closed }
  }
}
