import { RefreshCw } from "lucide-preact"
import { getUsage, type Usage } from "../api/retention"
import { formatBytes, formatCount, plural } from "../lib/format"
import { grantedPaths, mayRead, trimSlashes } from "../lib/grants"
import { href } from "../lib/route"
import { useQuery } from "../lib/useQuery"
import { useViewer } from "../lib/viewer"
import { AppliedPolicies } from "../policies/AppliedPolicies"
import { Quota } from "../policies/Quota"
import { Breadcrumbs } from "../ui/Breadcrumbs"
import { Card } from "../ui/Card"
import { Facts } from "../ui/Facts"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { PageHeader } from "../ui/PageHeader"
import { Ranking } from "./Ranking"
import { StreamTabs } from "./StreamTabs"

const RANKED = 10

/** Not polled: the server visits every stream below the prefix. */
export function UsagePage({ prefix }: { prefix: string }) {
  const { administer, grants } = useViewer()
  const isAllowed = administer || mayRead(grants, trimSlashes(prefix))
  const query = useQuery(getUsage, isAllowed ? [prefix] : null)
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
      {isAllowed ? (
        <Loaded query={query}>{(usage) => <Report {...usage} />}</Loaded>
      ) : (
        <OwnPaths paths={grantedPaths(grants, "read")} />
      )}
    </>
  )
}

function OwnPaths({ paths }: { paths: string[] }) {
  return (
    <Card title="Paths whose usage you may read">
      <ul class="list">
        {paths.map((path) => (
          <li key={path}>
            <a class="name" href={href("usage", { prefix: `${path}/` })}>
              {path}
            </a>
          </li>
        ))}
        {paths.length === 0 && <li class="muted">None</li>}
      </ul>
    </Card>
  )
}

function Report({ prefix, bytes, tiered_bytes = 0, streams, quota, prefixes, truncated, largest, busiest }: Usage) {
  const stream = (name: string, value: number, unit = "") => ({
    name,
    value,
    url: href("stream", { name }),
    text: formatBytes(value) + unit,
  })
  const folders = prefixes
    .toSorted((one, other) => other.bytes - one.bytes)
    .slice(0, RANKED)
    .map(({ prefix, bytes, streams }) => ({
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
          "Size quota": typeof quota?.max_bytes === "number" && (
            <Quota used={bytes} max={quota.max_bytes} format={formatBytes} />
          ),
          "Stream quota": typeof quota?.max_streams === "number" && (
            <Quota used={streams} max={quota.max_streams} format={formatCount} />
          ),
        }}
      />
      <AppliedPolicies path={trimSlashes(prefix)} />
      {truncated && (
        <Notice tone="info">There are too many prefixes on this level. Only the first by name are ranked.</Notice>
      )}
      <Ranking title="Largest prefixes" empty="No prefixes below this one." entries={folders} />
      {largest && busiest && (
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
      )}
    </>
  )
}
