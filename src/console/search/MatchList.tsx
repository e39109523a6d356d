import { ChevronRight, ChevronsLeft, Play, SearchX, Square } from "lucide-preact"
import { isWholeOffset, parseOffset } from "../api/offset"
import { formatBytes, formatCount } from "../lib/format"
import { MessageList } from "../messages/MessageList"
import { viewHref, type ViewerProps } from "../messages/view"
import { Badge } from "../ui/Badge"
import { Empty } from "../ui/Empty"
import { ErrorNotice } from "../ui/ErrorNotice"
import { useMatches } from "./useMatches"

/** The matches of a search or filter, oldest first, with its progress. */
export function MatchList(props: ViewerProps) {
  const { stream, view } = props
  const { items, position, stage, next, running, setRunning, error } = useMatches(stream, view)
  const total = Math.max(stream.tail, position ?? 0) - stream.earliest
  const read = Math.max(0, (position ?? 0) - stream.earliest)
  const isActive = stage === "searching" || stage === "following"
  const start = view.offset && isWholeOffset(view.offset) ? parseOffset(view.offset) : view.offset
  const go = (offset?: number) => location.assign(viewHref(stream, view, { offset: offset?.toString() }))
  return (
    <>
      <div class="bar spread">
        <small role="status">
          {formatCount(items.length)} {items.length === 1 ? "match" : "matches"}
          {view.offset && view.offset !== "-1" && ` from offset ${start}`}
          {stage === "full" && ", and more"} · searched {formatBytes(read)} of {formatBytes(total)}
        </small>
        {isActive && (
          <div class="row">
            {!running && <Badge tone="warning">Stopped</Badge>}
            {running &&
              (stage === "searching" ? <Badge tone="info">Searching</Badge> : <Badge tone="good">Live</Badge>)}
            <button class="button small" onClick={() => setRunning(!running)}>
              {running ? <Square /> : <Play />}
              {running ? "Stop" : "Continue"}
            </button>
          </div>
        )}
        <progress class="info" aria-label="Searched" max={total || 1} value={read} />
      </div>
      <div class="viewport">
        <ErrorNotice error={error} />
        {items.length > 0 && <MessageList {...props} items={items} />}
        {items.length === 0 && stage !== "searching" && !error && (
          <Empty icon={SearchX} title="No matches">
            {view.find && view.as !== "text" && "A phrase that spans several deltas is found in the text view. "}
            {stage === "following" && running && "New matches appear as they are appended."}
          </Empty>
        )}
      </div>
      <footer class="spread">
        <div class="row">
          <button class="button small" disabled={!view.offset || view.offset === "-1"} onClick={() => go()}>
            <ChevronsLeft />
            First matches
          </button>
          <button class="button small" disabled={next === undefined} onClick={() => go(next)}>
            More matches
            <ChevronRight />
          </button>
        </div>
        <button class="button small" disabled={stream.closed} onClick={() => go(stream.tail)}>
          Only new messages
        </button>
      </footer>
    </>
  )
}
