import { Inbox, MessageSquareOff, Pause, Play } from "lucide-preact"
import { useMemo } from "preact/hooks"
import { formatOffset } from "../api/offset"
import { streamPath } from "../api/streams"
import { formatBytes } from "../lib/format"
import { isRaw } from "../text/join"
import { TextPages } from "../text/pages"
import { Badge } from "../ui/Badge"
import { CopyAsCurl } from "../ui/CopyAsCurl"
import { Empty } from "../ui/Empty"
import { ErrorNotice } from "../ui/ErrorNotice"
import { Loading } from "../ui/Loaded"
import { MessageList } from "./MessageList"
import { MessagePager } from "./MessagePager"
import { endOf, MAX_ROWS, rowsOf, slice, type Span } from "./rows"
import { useMessages } from "./useMessages"
import { formatFor, isRow, type Item, viewHref, type ViewerProps } from "./view"

/** One page of the stream, as rows or as text. */
function usePage({ stream, view }: ViewerProps, loaded: Span | undefined): { span?: Span; items: Item[] } {
  const format = formatFor(stream, view)
  const { as, field, offset, before } = view
  const textPages = useMemo(() => (as === "text" ? new TextPages(format, field) : undefined), [as, format, field])
  // A paused view keeps its rows when retention overtakes them.
  const earliest = offset || before ? 0 : stream.earliest
  const isCut = loaded && (offset ? endOf(loaded) < stream.tail : loaded.start > stream.earliest)
  const cut = !isCut ? undefined : offset ? "end" : "start"
  return useMemo(() => {
    if (!loaded) return { items: [] }
    const span = slice(loaded, earliest)
    const page = textPages?.of(span, cut)
    return page ? { span: page.span, items: page.parts } : { span, items: rowsOf(span, format) }
  }, [loaded, earliest, textPages, cut, format])
}

/** The stream at its tail or around a position. Pausing pins the view's end in the URL. */
export function Timeline(props: ViewerProps) {
  const { stream, view } = props
  const { name, closed, abandoned } = stream
  const live = !view.offset && !view.before
  const { span: loaded, error } = useMessages(stream, view)
  const { span, items } = usePage(props, loaded)
  const newerBytes = span && !live ? stream.tail - endOf(span) : 0
  const ending = abandoned ? "The stream was abandoned." : "The stream is closed."

  const follow = () => location.assign(viewHref(stream, view))
  const pause = () => {
    if (live && span && !closed) location.replace(viewHref(stream, view, { before: String(endOf(span)) }))
  }
  const query =
    live || !span
      ? { offset: "-1", tail: MAX_ROWS, live: closed ? undefined : "sse" }
      : { offset: formatOffset(stream, span.start) }
  return (
    <>
      <div class="viewport">
        <ErrorNotice error={error} />
        {!span && !error && <Loading />}
        {items.length > 0 && items.every((item) => !isRow(item) && isRaw(item)) && (
          <small class="bar with-icon">
            <MessageSquareOff />
            {view.field
              ? "These messages have no text in this field."
              : "These messages have no text in a known format. If they have any, give the field that holds it."}
          </small>
        )}
        {items.length > 0 && (
          <MessageList {...props} items={items} edge={view.offset ? "top" : "bottom"} onInspect={pause} />
        )}
        {span && span.bytes.length > 0 && items.length === 0 && (
          <Empty icon={MessageSquareOff} title="These messages have no text">
            They only begin or end replies. The raw view shows them.
          </Empty>
        )}
        {span?.bytes.length === 0 && (
          <Empty icon={Inbox} title={live ? "No messages" : "No messages here"}>
            {stream.earliest > 0 && `Everything before offset ${stream.earliest} was trimmed. `}
            {closed ? ending : live && "New ones appear as they are appended."}
          </Empty>
        )}
      </div>
      <MessagePager stream={stream} view={view} span={span} live={live} />
      <footer class="spread">
        <div class="row">
          {!(closed && live) && (
            <button class="button small" disabled={live && !span} onClick={live ? pause : follow}>
              {live ? <Pause /> : <Play />}
              {live ? "Pause" : closed ? "Latest" : "Follow"}
            </button>
          )}
          {!closed && !error && (live ? <Badge tone="good">Live</Badge> : <Badge tone="warning">Paused</Badge>)}
          {abandoned && <small>The writer timed out, so the stream may be incomplete.</small>}
          {newerBytes > 0 && <small>{formatBytes(newerBytes)} newer</small>}
        </div>
        <CopyAsCurl request={() => ({ path: streamPath(name), query })} />
      </footer>
    </>
  )
}
