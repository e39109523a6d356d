import { type Cluster, type Refused, respondingNodes } from "../api/cluster"
import { formatCount } from "../lib/format"
import { Card } from "../ui/Card"
import { type Column, Table } from "../ui/Table"
import { Coverage } from "./Coverage"
import { describeReason } from "./reasons"

const COLUMNS: Column<Refused>[] = [
  { title: "Client", cell: ({ client }) => <strong class="name">{client}</strong> },
  { title: "Reason", cell: ({ reason }) => describeReason(reason) },
  { title: "Node", cell: ({ node }) => node },
  { title: "Refused requests", class: "end", cell: ({ requests }) => formatCount(requests) },
]

/** These are no findings: a cluster that holds a client to its limits is healthy. */
export function Refusals({ cluster }: { cluster: Cluster }) {
  const { refused } = cluster
  if (refused.length === 0) return null
  const scope = (
    <>
      <Coverage counted={respondingNodes(cluster)} total={cluster.nodes.length} noun="node" />
      <small>In the last minute</small>
    </>
  )
  return (
    <Card title="Refused clients" aside={scope}>
      <Table
        label="Refused clients"
        columns={COLUMNS}
        rows={refused}
        rowKey={({ node, reason, client }) => `${node} ${reason} ${client}`}
      />
    </Card>
  )
}
