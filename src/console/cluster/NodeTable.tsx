import type { Cluster, ClusterNode, Group } from "../api/cluster"
import { sentence } from "../lib/format"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import { type Column, Table } from "../ui/Table"

interface Props {
  cluster: Cluster
  groups: Group[]
  /** Asks to decommission an active node, or to activate a draining one. */
  onChange: (node: ClusterNode) => void
}

export function NodeTable({ cluster, groups, onChange }: Props) {
  const columns: Column<ClusterNode>[] = [
    {
      title: "Node",
      cell: ({ id }) => (
        <>
          <strong>Node {id}</strong> {id === cluster.answered_by && <small>this one</small>}
        </>
      ),
    },
    { title: "State", cell: (node) => <State {...node} /> },
    { title: "Zone", class: "secondary", cell: ({ zone }) => zone || "–" },
    {
      title: "Console",
      class: "secondary",
      cell: ({ admin_address }) => (
        <a href={`//${admin_address}/`} rel="noreferrer">
          {admin_address}
        </a>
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
      class: "end secondary",
      cell: ({ id, replicas }) => `${groups.filter((group) => group.leader_node === id).length} of ${replicas}`,
    },
    {
      title: "Actions",
      class: "end",
      cell: (node) =>
        node.state !== "lost" && (
          <button class="button small" onClick={() => onChange(node)}>
            {node.state === "active" ? "Decommission" : "Activate"}
          </button>
        ),
    },
  ]
  return (
    <Card title="Nodes">
      <Table label="Nodes" columns={columns} rows={cluster.nodes} rowKey={({ id }) => String(id)} />
    </Card>
  )
}

function State({ state, answers, trouble, in_the_way }: ClusterNode) {
  const notes = [
    ...(trouble ? [trouble] : []),
    ...(in_the_way?.length === 0 ? ["ready to be removed"] : (in_the_way ?? [])),
  ]
  return (
    <>
      <div class="row">
        {!answers && <Badge tone="bad">{state === "lost" ? "Lost" : "Unreachable"}</Badge>}
        {answers && state === "active" && <Badge tone={trouble ? "warning" : "good"}>Active</Badge>}
        {state === "draining" && <Badge tone="warning">Draining</Badge>}
      </div>
      {notes.length > 0 && <small class="note">{notes.map(sentence).join(" ")}</small>}
    </>
  )
}
