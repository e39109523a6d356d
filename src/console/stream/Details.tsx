import { parseOffset } from "../api/offset"
import type { Stream, StreamEntry } from "../api/streams"
import { formatBytes, formatCount } from "../lib/format"
import { formatQuantity, formatRetention, SECONDS } from "../lib/quantity"
import { href } from "../lib/route"
import { Card } from "../ui/Card"
import { Facts } from "../ui/Facts"
import { StreamLink } from "../ui/StreamLink"
import { Time } from "../ui/Time"

export function Details({ stream, entry }: { stream: Stream; entry?: StreamEntry }) {
  const facts = {
    Type: stream.contentType,
    Size: formatBytes(stream.tail - stream.earliest),
    "Messages appended": entry && formatCount(entry.message_count),
    "Earliest offset": stream.earliest > 0 && stream.earliest,
    "Snapshot offset": stream.snapshot !== undefined && (
      <a href={href("stream", { name: stream.name, offset: "snapshot" })}>{stream.snapshot}</a>
    ),
    "Tail offset": stream.tail,
    Source: entry?.forked_from && <StreamLink name={entry.forked_from} />,
    "Fork offset": entry?.fork_offset && parseOffset(entry.fork_offset),
    Retains: formatRetention(stream.retainBytes, stream.retainSeconds) || "Everything",
    "Writer timeout": formatQuantity(stream.writerTimeoutSeconds, SECONDS),
    TTL: formatQuantity(stream.ttlSeconds, SECONDS),
    Expires: entry?.expires_at && <Time at={entry.expires_at} />,
    Created: entry && <Time at={entry.created_at} />,
    Updated: entry && <Time at={entry.updated_at} />,
  }
  return (
    <Card title="Details">
      <Facts facts={facts} />
    </Card>
  )
}
