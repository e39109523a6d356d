import { ChevronLeft, ChevronRight, ChevronsLeft } from "lucide-preact"
import { useState } from "preact/hooks"
import type { Stream } from "../api/streams"
import { href } from "../lib/route"
import { endOf, type Span } from "./rows"
import type { Anchor } from "./useMessages"

export function MessagePager({ stream, span, live }: { stream: Stream; span?: Span; live: boolean }) {
  const [target, setTarget] = useState("")
  const go = (anchor: Anchor) => location.assign(href("stream", { name: stream.name, ...anchor }))
  const jump = (event: Event) => {
    event.preventDefault()
    go(target.trim() === "now" ? {} : { offset: target.trim() })
  }
  const atStart = span && span.start <= stream.earliest
  const end = span ? endOf(span) : Infinity
  return (
    <footer class="spread">
      <div class="row">
        <button class="button small" disabled={atStart} onClick={() => go({ offset: "-1" })}>
          <ChevronsLeft />
          First
        </button>
        <button class="button small" disabled={!span || atStart} onClick={() => go({ before: String(span?.start) })}>
          <ChevronLeft />
          Earlier
        </button>
        <button class="button small" disabled={live || end >= stream.tail} onClick={() => go({ offset: String(end) })}>
          Later
          <ChevronRight />
        </button>
      </div>
      <form class="row" onSubmit={jump}>
        <input
          class="small"
          aria-label="Jump to offset"
          placeholder="Jump to offset"
          required
          value={target}
          onInput={(event) => setTarget(event.currentTarget.value)}
        />
        <button class="button small">Go</button>
      </form>
    </footer>
  )
}
