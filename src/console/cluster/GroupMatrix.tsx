import type { Cluster, Group } from "../api/cluster"
import { formatCount } from "../lib/format"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import type { Transfer } from "./dialogs"
import { MetaReplica, Replica } from "./Replica"

interface Props {
  /** Its nodes must be ordered by zone. */
  cluster: Cluster
  groups: Group[]
  onTransfer: (transfer: Transfer) => void
}

/** A row for each group, and a column for each node. */
export function GroupMatrix({ cluster, groups, onTransfer }: Props) {
  const { nodes } = cluster
  const zones = [...new Set(nodes.map(({ zone }) => zone))]
  const problemOf = (group: number, node: number) =>
    cluster.problems.find((each) => each.group === group && each.node === node)
  return (
    <Card title="Groups" aside={nodes.length > 1 && <small>Select a follower to make it the leader</small>}>
      <div class="table" tabindex={0}>
        <table class="matrix" aria-label="Groups">
          <thead>
            {zones.some(Boolean) && (
              <tr class="zones">
                <td />
                {zones.map((zone) => (
                  <th key={zone} colspan={nodes.filter((node) => node.zone === zone).length}>
                    <span>{zone || "No zone"}</span>
                  </th>
                ))}
                <td colspan={3} />
              </tr>
            )}
            <tr>
              <th scope="col">Group</th>
              {nodes.map(({ id }) => (
                <th key={id} scope="col" class="node">
                  Node {id}
                </th>
              ))}
              <th scope="col">State</th>
              <th scope="col" class="end">
                Term
              </th>
              <th scope="col" class="end">
                Applied
              </th>
            </tr>
          </thead>
          <tbody>
            <tr>
              <th scope="row">Meta</th>
              {nodes.map((node) => (
                <td key={node.id} class="node">
                  <MetaReplica node={node} leads={node.id === cluster.meta_leader} />
                </td>
              ))}
              <td colspan={3}>
                <State leader_node={cluster.meta_leader} />
              </td>
            </tr>
            {groups.map((group) => (
              <tr key={group.id}>
                <th scope="row">Group {group.id}</th>
                {nodes.map(({ id }) => (
                  <td key={id} class="node">
                    <Replica group={group} node={id} problem={problemOf(group.id, id)} onTransfer={onTransfer} />
                  </td>
                ))}
                <td>
                  <State {...group} />
                </td>
                <td class="end">{group.leader_node === null ? "–" : group.term}</td>
                <td class="end">{group.leader_node === null ? "–" : formatCount(group.applied)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </Card>
  )
}

function State({ leader_node, move }: Pick<Group, "leader_node" | "move">) {
  if (leader_node === null) return <Badge tone="bad">No leader</Badge>
  if (!move) return <span class="muted">Available</span>
  const { from_node: from, to_node: to } = move
  return (
    <Badge tone="info">
      Moving{from !== null && ` from node ${from}`}
      {to !== null && ` to node ${to}`}
    </Badge>
  )
}
