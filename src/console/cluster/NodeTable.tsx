import type { Cluster, ClusterNode, Group } from "../api/cluster"
import { formatReasons } from "../lib/format"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import { type Column, Table } from "../ui/Table"
import { healthOf, sicknessOf } from "./health"

interface Props {
  cluster: Cluster
  groups: Group[]
  /** Asks to decommission an active node, or to activate a draining one. */
  onChange: (node: ClusterNode) => void
  onCordon: (node: ClusterNode) => void
  onUncordon: (node: ClusterNode) => void
}

export function NodeTable({ cluster, groups, onChange, onCordon, onUncordon }: Props) {
  // By default every machine has the same loopback address, which would lead to the wrong node.
  const isUnique = (address: string) => cluster.nodes.filter((node) => node.admin_address === address).length === 1
  const columns: Column<ClusterNode>[] = [
    {
      title: "Node",
      cell: ({ id }) => (
        <>
          <strong>Node {id}</strong> {id === cluster.answered_by && <small>this one</small>}
        </>
      ),
    },
    { title: "State", cell: (node) => <State cluster={cluster} node={node} /> },
    { title: "Zone", cell: ({ zone }) => zone || "–" },
    {
      title: "Address",
      cell: ({ admin_address, client_address }) =>
        isUnique(admin_address) ? (
          <a href={`//${admin_address}/`} title="Open its console">
            {client_address}
          </a>
        ) : (
          client_address
        ),
    },
    {
      title: "Version",
      cell: ({ program, cluster_versions: range }) => (
        <>
          {program || "–"}{" "}
          {range && (
            <small title="Supported cluster versions">
              v{range.oldest}–{range.newest}
            </small>
          )}
        </>
      ),
    },
    {
      title: "Leads",
      class: "end",
      cell: ({ id, replicas }) => `${groups.filter((group) => group.leader_node === id).length} of ${replicas}`,
    },
    {
      title: "Actions",
      class: "end",
      cell: (node) =>
        node.state !== "lost" && (
          <>
            {cluster.cordoned_nodes.includes(node.id) ? (
              <button class="button small" onClick={() => onUncordon(node)}>
                Uncordon
              </button>
            ) : (
              <button class="button small" onClick={() => onCordon(node)}>
                Cordon
              </button>
            )}{" "}
            <button class="button small" onClick={() => onChange(node)}>
              {node.state === "active" ? "Decommission" : "Activate"}
            </button>
          </>
        ),
    },
  ]
  return (
    <Card title="Nodes">
      <Table label="Nodes" columns={columns} rows={cluster.nodes} rowKey={({ id }) => String(id)} />
    </Card>
  )
}

function State({ cluster, node }: { cluster: Cluster; node: ClusterNode }) {
  const { id, state, answers, trouble, in_the_way } = node
  const health = healthOf(cluster, id)
  const sickness = sicknessOf(health)
  const reason = health?.detail || trouble
  const notes = [
    ...(reason ? [reason] : []),
    ...(in_the_way?.length === 0 ? ["ready to be removed"] : (in_the_way ?? [])),
  ]
  return (
    <>
      <div class="row">
        {!answers && <Badge tone="bad">{state === "lost" ? "Lost" : "Unreachable"}</Badge>}
        {answers && state === "active" && <Badge tone={trouble ? "warning" : "good"}>Active</Badge>}
        {state === "draining" && <Badge tone="warning">Draining</Badge>}
        {sickness && <Badge tone={health?.is_ready ? "warning" : "bad"}>{sickness}</Badge>}
        {health?.status === "probation" && <Badge tone="warning">On probation</Badge>}
        {cluster.cordoned_nodes.includes(id) && <Badge tone="warning">Cordoned</Badge>}
      </div>
      {notes.length > 0 && <small class="note">{formatReasons(notes)}</small>}
    </>
  )
}
