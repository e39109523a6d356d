import { Folder, GitFork, Rows3 } from "lucide-preact"
import { parseOffset } from "../api/offset"
import type { StreamEntry, StreamList } from "../api/streams"
import { formatBytes, formatCount } from "../lib/format"
import { href } from "../lib/route"
import { Badge } from "../ui/Badge"
import { type Column, Table } from "../ui/Table"
import { Time } from "../ui/Time"

/** A stream or, without `entry`, a folder. */
interface Row {
  name: string
  entry?: StreamEntry
}

/** The server counts only a fork's own data. A trim that has reached it has left nothing of the rest. */
function inherited({ fork_offset = "0", total_bytes, next_offset }: StreamEntry): string {
  const base = parseOffset(fork_offset)
  return base > 0 && base + total_bytes === parseOffset(next_offset) ? " + inherited" : ""
}

export function StreamTable({ list: { prefixes = [], streams }, folder }: { list: StreamList; folder: string }) {
  const rows: Row[] = [...prefixes.map((name) => ({ name })), ...streams.map((entry) => ({ name: entry.name, entry }))]
  const columns: Column<Row>[] = [
    { title: "Name", cell: (row) => <Name {...row} label={row.name.slice(folder.length)} /> },
    {
      title: "Type",
      class: "secondary",
      cell: ({ entry }) => <span class="muted">{entry?.content_type ?? "Folder"}</span>,
    },
    {
      title: "Messages",
      class: "end secondary",
      cell: ({ entry }) => entry && formatCount(entry.message_count) + inherited(entry),
    },
    { title: "Size", class: "end", cell: ({ entry }) => entry && formatBytes(entry.total_bytes) + inherited(entry) },
    { title: "Updated", class: "end", cell: ({ entry }) => entry && <Time at={entry.updated_at} /> },
  ]
  return <Table label="Streams" columns={columns} rows={rows} rowKey={({ name }) => name} />
}

function Name({ name, entry, label }: Row & { label: string }) {
  if (!entry)
    return (
      <a class="name with-icon" href={href("streams", { prefix: name })}>
        <Folder />
        {label}
      </a>
    )
  return (
    <div class="row">
      <a class="name with-icon" href={href("stream", { name })}>
        {entry.forked_from ? <GitFork /> : <Rows3 />}
        {label}
      </a>
      {entry.forked_from && <Badge>Fork</Badge>}
      {entry.closed && <Badge>Closed</Badge>}
      {entry.expires_at && (
        <Badge>
          Expires <Time at={entry.expires_at} />
        </Badge>
      )}
    </div>
  )
}
