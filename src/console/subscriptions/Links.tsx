import { Rows3 } from "lucide-preact"
import { parseOffset } from "../api/offset"
import type { Link, Subscription } from "../api/subscriptions"
import { formatBytes, formatCount } from "../lib/format"
import { href } from "../lib/route"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import { Empty } from "../ui/Empty"
import { StreamLink } from "../ui/StreamLink"
import { type Column, Table } from "../ui/Table"

const position = (offset: string): number => (offset === "-1" ? 0 : parseOffset(offset))

const COLUMNS: Column<Link>[] = [
  {
    title: "Stream",
    cell: ({ path, trimmed_bytes = 0 }) => (
      <div class="row">
        <StreamLink name={decodeURIComponent(path)} />
        {trimmed_bytes > 0 && <Badge tone="warning">{formatBytes(trimmed_bytes)} trimmed unread</Badge>}
      </div>
    ),
  },
  { title: "Linked by", cell: ({ link_type }) => (link_type === "glob" ? "Pattern" : "Name") },
  { title: "Acknowledged", class: "end", cell: ({ acked_offset }) => position(acked_offset) },
  { title: "Tail", class: "end", cell: ({ tail_offset }) => (tail_offset ? position(tail_offset) : "–") },
  {
    title: "Lag",
    class: "end",
    cell: ({ path, acked_offset, pending_bytes }) =>
      pending_bytes ? (
        <a
          title="Show the pending messages"
          href={href("stream", { name: decodeURIComponent(path), offset: acked_offset })}
        >
          {formatBytes(pending_bytes)}
        </a>
      ) : (
        "None"
      ),
  },
]

/** A subscription's streams and its cursor in each. */
export function Links({ streams, linked_streams }: Subscription) {
  const partial = linked_streams > streams.length && (
    <small>
      {streams.length} of {formatCount(linked_streams)}, those that lag most
    </small>
  )
  return (
    <Card title="Streams" aside={partial}>
      {streams.length > 0 ? (
        <Table label="Linked streams" columns={COLUMNS} rows={streams} rowKey={({ path }) => path} />
      ) : (
        <Empty icon={Rows3} title="No linked streams">
          Streams that match the pattern are linked when they are created.
        </Empty>
      )}
    </Card>
  )
}
