import type { Cluster, Group, Splits } from "../api/cluster"
import { formatBytes, formatCount } from "../lib/format"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import type { Transfer } from "./dialogs"
import { MetaReplica, Replica } from "./Replica"

interface Props {
  /** Its nodes must be ordered by zone. */
  cluster: Cluster
  groups: Group[]
  onTransfer: (transfer: Transfer) => void
  onSplit: (group: number) => void
}

/** A row for each group, and a column for each node. */
export function GroupMatrix({ cluster, groups, onTransfer, onSplit }: Props) {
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
                <td colspan={5} />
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
              <th scope="col" class="end">
                Slots
              </th>
              <td />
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
              <td colspan={5}>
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
                  <State {...group} splits={cluster.splits} />
                </td>
                <td class="end">{group.leader_node === null ? "–" : group.term}</td>
                <td class="end">{group.leader_node === null ? "–" : formatCount(group.applied)}</td>
                <td class="end">{formatCount(group.slots)}</td>
                <td class="end">
                  <button class="button small" title={`Split group ${group.id}`} onClick={() => onSplit(group.id)}>
                    Split
                  </button>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </Card>
  )
}

/** What a group does about splits, if anything. */
function describeSplit(id: number | undefined, { current, next, waiting_for }: Splits): string | undefined {
  if (current && current.group === id) {
    if (current.stage === "aborting") return "Aborting its split"
    if (current.stage === "cleaning") return `Removing what group ${current.child} took`
    return `Splitting: ${formatBytes(current.copied_bytes)} of ${formatBytes(current.total_bytes)}`
  }
  return next === id ? `Waiting to be split${waiting_for ? `: ${waiting_for}` : ""}` : undefined
}

function State({
  id,
  leader_node,
  move,
  splits,
}: Pick<Group, "leader_node" | "move"> & { id?: number; splits?: Splits }) {
  if (leader_node === null) return <Badge tone="bad">No leader</Badge>
  const split = splits && describeSplit(id, splits)
  if (split && !move) return <Badge tone="info">{split}</Badge>
  if (!move) return <span class="muted">Available</span>
  const { from_node: from, to_node: to } = move
  return (
    <Badge tone="info">
      Moving{from !== null && ` from node ${from}`}
      {to !== null && ` to node ${to}`}
    </Badge>
  )
}
