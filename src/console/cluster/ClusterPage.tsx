import { useState } from "preact/hooks"
import { type ClusterNode, getLayout } from "../api/cluster"
import { plural, sentence } from "../lib/format"
import { useQuery } from "../lib/useQuery"
import { Badge } from "../ui/Badge"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { PageHeader } from "../ui/PageHeader"
import {
  ActivateDialog,
  CordonDialog,
  DecommissionDialog,
  SplitDialog,
  type Transfer,
  TransferDialog,
  UncordonDialog,
} from "./dialogs"
import { GroupMatrix } from "./GroupMatrix"
import { LongWork } from "./LongWork"
import { NodeTable } from "./NodeTable"

export function ClusterPage() {
  const query = useQuery(getLayout, [], 2000)
  const [transfer, setTransfer] = useState<Transfer | null>(null)
  const [split, setSplit] = useState<number | null>(null)
  const [node, setNode] = useState<ClusterNode | null>(null)
  const [toCordon, setToCordon] = useState<ClusterNode | null>(null)
  const [toUncordon, setToUncordon] = useState<ClusterNode | null>(null)
  const status = query.error ? undefined : query.data?.cluster
  const badge =
    status && (status.settled ? <Badge tone="good">Settled</Badge> : <Badge tone="warning">Not settled</Badge>)
  return (
    <>
      <PageHeader title="Cluster" badges={badge}>
        {status && (
          <span class="muted">
            Cluster version {status.cluster_version} · {plural(status.wanted_replicas, "replica")} per group ·{" "}
            {plural(status.moves, "move")}
          </span>
        )}
      </PageHeader>
      <Loaded query={query}>
        {({ cluster, groups }) => (
          <>
            {cluster.meta_leader === null && (
              <Notice tone="bad">
                The meta group has no leader. This is the layout as node {cluster.answered_by} last knew it.
              </Notice>
            )}
            {cluster.warnings.map((warning) => (
              <Notice key={warning} tone="warning">
                {sentence(warning)}
              </Notice>
            ))}
            <NodeTable
              cluster={cluster}
              groups={groups}
              onChange={setNode}
              onCordon={setToCordon}
              onUncordon={setToUncordon}
            />
            <LongWork work={cluster.work} />
            <GroupMatrix cluster={cluster} groups={groups} onTransfer={setTransfer} onSplit={setSplit} />
            {node?.state === "active" && (
              <DecommissionDialog cluster={cluster} node={node} onClose={() => setNode(null)} />
            )}
            {node?.state === "draining" && <ActivateDialog node={node} onClose={() => setNode(null)} />}
            {toCordon && <CordonDialog node={toCordon} onClose={() => setToCordon(null)} />}
            {toUncordon && <UncordonDialog node={toUncordon} onClose={() => setToUncordon(null)} />}
            {split !== null && <SplitDialog group={split} onClose={() => setSplit(null)} />}
            {transfer && <TransferDialog {...transfer} onClose={() => setTransfer(null)} />}
          </>
        )}
      </Loaded>
    </>
  )
}
