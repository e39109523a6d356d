import { Camera, ChevronLeft, ChevronRight, ChevronsLeft } from "lucide-preact"
import { useState } from "preact/hooks"
import type { Stream } from "../api/streams"
import { endOf, type Span } from "./rows"
import { type Anchor, type View, viewHref } from "./view"

interface Props {
  stream: Stream
  view: View
  span?: Span
  live: boolean
}

export function MessagePager({ stream, view, span, live }: Props) {
  const [target, setTarget] = useState("")
  const go = (anchor: Anchor) => location.assign(viewHref(stream, view, anchor))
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
        {stream.snapshot !== undefined && (
          <button class="button small" onClick={() => go({ offset: "snapshot" })}>
            <Camera />
            Snapshot
          </button>
        )}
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
