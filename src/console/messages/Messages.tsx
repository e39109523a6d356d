import { Inbox, Pause, Play } from "lucide-preact"
import { useMemo } from "preact/hooks"
import { formatOffset } from "../api/offset"
import { type Stream, streamPath } from "../api/streams"
import { formatBytes } from "../lib/format"
import { href } from "../lib/route"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import { CopyAsCurl } from "../ui/CopyAsCurl"
import { Empty } from "../ui/Empty"
import { ErrorNotice } from "../ui/ErrorNotice"
import { Loading } from "../ui/Loaded"
import { MessageList } from "./MessageList"
import { MessagePager } from "./MessagePager"
import type { RowAction } from "./MessageRow"
import { endOf, formatOf, MAX_ROWS, slice } from "./rows"
import { type Anchor, useMessages } from "./useMessages"

interface Props {
  stream: Stream
  anchor: Anchor
  onAction: RowAction
}

/** The message viewer. Pausing pins the view's end in the URL. */
export function Messages({ stream, anchor, onAction }: Props) {
  const { name, closed } = stream
  const live = !anchor.offset && !anchor.before
  const { span: loaded, error } = useMessages(stream, anchor)
  // A paused view keeps its rows when retention overtakes them.
  const earliest = live ? stream.earliest : 0
  const span = useMemo(() => loaded && slice(loaded, earliest), [loaded, earliest])
  const newerBytes = span && !live ? stream.tail - endOf(span) : 0

  const follow = () => location.assign(href("stream", { name }))
  const pause = () => {
    if (live && span && !closed) location.replace(href("stream", { name, before: endOf(span) }))
  }
  const query =
    live || !span
      ? { offset: "-1", tail: MAX_ROWS, live: closed ? undefined : "sse" }
      : { offset: formatOffset(span.start) }
  const controls = (
    <div class="row">
      {newerBytes > 0 && <small>{formatBytes(newerBytes)} newer</small>}
      {!closed && !error && (live ? <Badge tone="good">Live</Badge> : <Badge tone="warning">Paused</Badge>)}
      {!(closed && live) && (
        <button class="button small" disabled={live && !span} onClick={live ? pause : follow}>
          {live ? (
            <>
              <Pause />
              Pause
            </>
          ) : (
            <>
              <Play />
              {closed ? "Latest" : "Follow"}
            </>
          )}
        </button>
      )}
      <CopyAsCurl request={() => ({ path: streamPath(name), query })} />
    </div>
  )
  return (
    <Card title="Messages" aside={controls}>
      <div class="viewport">
        <ErrorNotice error={error} />
        {!span && !error && <Loading />}
        {span &&
          (span.bytes.length > 0 ? (
            <MessageList
              span={span}
              format={formatOf(stream.contentType)}
              edge={anchor.offset ? "top" : "bottom"}
              onInspect={pause}
              onAction={onAction}
            />
          ) : (
            <Empty icon={Inbox} title={live ? "No messages" : "No messages here"}>
              {stream.earliest > 0 && `Everything before offset ${stream.earliest} was trimmed. `}
              {closed ? "The stream is closed." : live && "New ones appear as they are appended."}
            </Empty>
          ))}
      </div>
      <MessagePager stream={stream} span={span} live={live} />
    </Card>
  )
}
