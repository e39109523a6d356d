import { Folder, GitFork, Rows3 } from "lucide-preact"
import { parseOffset } from "../api/offset"
import type { Totals } from "../api/retention"
import type { StreamEntry, StreamList } from "../api/streams"
import { formatBytes, plural } from "../lib/format"
import { href } from "../lib/route"
import { Badge } from "../ui/Badge"
import { EndBadge } from "../ui/EndBadge"
import { type Column, Table } from "../ui/Table"
import { Time } from "../ui/Time"
import { useAbandoned } from "./useAbandoned"
import { useFolderTotals } from "./useFolderTotals"

/** A stream or, without `entry`, a folder. */
interface Row {
  name: string
  entry?: StreamEntry
  totals?: Totals
}

/** The server counts only a fork's own data. A trim that has reached it has left nothing of the rest. */
function inherited({ fork_offset = "0", total_bytes, next_offset }: StreamEntry): string {
  const base = parseOffset(fork_offset)
  return base > 0 && base + total_bytes === parseOffset(next_offset) ? " + inherited" : ""
}

/** A path's usage includes the stream of that name, which is not in the folder. */
function contentOf(folder: string, usage: Totals, streams: StreamEntry[]): Totals {
  const namesake = streams.find(({ name }) => `${name}/` === folder)
  return namesake ? { bytes: Math.max(0, usage.bytes - namesake.total_bytes), streams: usage.streams - 1 } : usage
}

export function StreamTable({ list: { prefixes = [], streams }, folder }: { list: StreamList; folder: string }) {
  const usageOf = useFolderTotals(prefixes)
  const isAbandoned = useAbandoned(streams)
  const folders = prefixes.map((name) => {
    const totals = usageOf(name)
    return { name, totals: totals ? contentOf(name, totals, streams) : undefined }
  })
  const rows: Row[] = [...folders, ...streams.map((entry) => ({ name: entry.name, entry }))]
  const columns: Column<Row>[] = [
    { title: "Name", cell: (row) => <Name {...row} label={row.name.slice(folder.length)} /> },
    {
      title: "State",
      cell: ({ entry }) => entry?.closed && <EndBadge abandoned={isAbandoned(entry)} />,
      hidden: !streams.some((entry) => entry.closed),
    },
    { title: "Type", cell: ({ entry }) => <span class="muted">{entry?.content_type ?? "Folder"}</span> },
    {
      title: "Contains",
      class: "end",
      cell: ({ entry, totals }) =>
        entry ? plural(entry.message_count, "message") + inherited(entry) : totals && plural(totals.streams, "stream"),
    },
    {
      title: "Size",
      class: "end",
      cell: ({ entry, totals }) =>
        entry ? formatBytes(entry.total_bytes) + inherited(entry) : totals && formatBytes(totals.bytes),
    },
    { title: "Updated", class: "end", cell: ({ entry }) => entry && <Time at={entry.updated_at} /> },
    {
      title: "Expires",
      class: "end",
      cell: ({ entry }) => entry?.expires_at && <Time at={entry.expires_at} />,
      hidden: !streams.some((entry) => entry.expires_at),
    },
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
    </div>
  )
}
