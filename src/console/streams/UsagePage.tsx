import { RefreshCw } from "lucide-preact"
import { getUsage, type Usage } from "../api/retention"
import { formatBytes, formatCount, plural } from "../lib/format"
import { href } from "../lib/route"
import { useQuery } from "../lib/useQuery"
import { Breadcrumbs } from "../ui/Breadcrumbs"
import { Facts } from "../ui/Facts"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { PageHeader } from "../ui/PageHeader"
import { Ranking } from "./Ranking"
import { StreamTabs } from "./StreamTabs"

/** Not polled: the server visits every stream below the prefix. */
export function UsagePage({ prefix }: { prefix: string }) {
  const query = useQuery(getUsage, [prefix])
  return (
    <>
      <PageHeader title="Streams">
        <button class="button" onClick={query.reload}>
          <RefreshCw />
          Refresh
        </button>
      </PageHeader>
      <StreamTabs current="usage" prefix={prefix} />
      <Breadcrumbs view="usage" path={prefix} />
      <Loaded query={query}>{(usage) => <Report {...usage} />}</Loaded>
    </>
  )
}

function Report({ bytes, tiered_bytes, streams, prefixes, truncated, largest, busiest }: Usage) {
  const stream = (name: string, value: number, unit = "") => ({
    name,
    value,
    url: href("stream", { name }),
    text: formatBytes(value) + unit,
  })
  const folders = prefixes.map(({ prefix, bytes, streams }) => ({
    name: prefix,
    value: bytes,
    url: href("usage", { prefix: `${prefix}/` }),
    text: `${formatBytes(bytes)} in ${plural(streams, "stream")}`,
  }))
  return (
    <>
      <Facts
        layout="tiles"
        facts={{
          "Stored, per replica": formatBytes(bytes - tiered_bytes),
          "In the cold tier": tiered_bytes > 0 && formatBytes(tiered_bytes),
          Streams: formatCount(streams),
        }}
      />
      {truncated && (
        <Notice tone="info">There are too many prefixes on this level. Only the first by name are ranked.</Notice>
      )}
      <Ranking title="Largest prefixes" empty="No prefixes below this one." entries={folders} />
      <div class="columns">
        <Ranking
          title="Largest streams"
          empty="No stream has messages."
          entries={largest.map(({ name, bytes }) => stream(name, bytes))}
        />
        <Ranking
          title="Busiest streams"
          empty="No recent appends."
          entries={busiest.map(({ name, bytes_per_minute }) => stream(name, bytes_per_minute, "/min"))}
        />
      </div>
    </>
  )
}
