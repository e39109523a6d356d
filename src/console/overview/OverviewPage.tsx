import { getLayout, respondingNodes, totalsOf } from "../api/cluster"
import { getMetrics } from "../api/metrics"
import { listPolicies } from "../api/retention"
import { listSubscriptions } from "../api/subscriptions"
import { LongWork } from "../cluster/LongWork"
import { formatBytes, formatCount, formatDuration } from "../lib/format"
import { useQuery } from "../lib/useQuery"
import { Facts } from "../ui/Facts"
import { Loaded } from "../ui/Loaded"
import { PageHeader } from "../ui/PageHeader"
import { Activity } from "./Activity"
import { ColdTier } from "./ColdTier"
import { diagnose } from "./findings"
import { Health } from "./Health"
import { Refusals } from "./Refusals"

export function OverviewPage() {
  const query = useQuery(getLayout, [], 2000)
  const subscriptions = useQuery(listSubscriptions, [true, {}], 10_000).data?.subscriptions
  const policies = useQuery(listPolicies, [], 10_000).data
  const metrics = useQuery(getMetrics, [], 2000).data
  const freeBytes = metrics?.series("weir_disk_free_bytes")[0]?.value
  const totals = query.data && totalsOf(query.data.groups)
  const node = query.data ? `node ${query.data.cluster.answered_by}` : "this node"
  return (
    <>
      <PageHeader title="Overview" />
      <Loaded query={query}>
        {({ cluster, groups }) => (
          <>
            <Health
              cluster={cluster}
              findings={diagnose(cluster, groups, metrics, subscriptions, policies)}
              outdated={!!query.error}
            />
            <Facts
              layout="tiles"
              facts={{
                Streams: totals ? formatCount(totals.streams) : "–",
                "Size of the streams": totals ? formatBytes(totals.bytes) : "–",
                "Last backup":
                  metrics &&
                  cluster.backed_up_at &&
                  `${formatDuration(Math.max(0, metrics.atSeconds - cluster.backed_up_at))} ago`,
              }}
            />
            <Facts
              layout="tiles"
              facts={{
                "Nodes responding": `${respondingNodes(cluster)} of ${cluster.nodes.length}`,
                "Groups with a leader": `${cluster.groups - cluster.groups_without_leader.length} of ${cluster.groups}`,
                [`Readers on ${node}`]: metrics && formatCount(metrics.sum("weir_http_live_subscribers")),
                [`Free disk on ${node}`]: freeBytes !== undefined && formatBytes(freeBytes),
              }}
            />
            <LongWork work={cluster.work} />
            <Refusals cluster={cluster} />
            {cluster.tier && <ColdTier tier={cluster.tier} cluster={cluster} />}
          </>
        )}
      </Loaded>
      <Activity nodes={query.data?.cluster.nodes.length} />
    </>
  )
}
