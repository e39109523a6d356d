import type { Cluster, Group, Splits } from "../api/cluster"
import { formatBytes, formatCount, plural } from "../lib/format"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import type { Transfer } from "./dialogs"
import { bareMajority, bareMetaMajority } from "./margin"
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
                <td colspan={6} />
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
                Size
              </th>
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
                <td key={node.id} class="node" data-title={`Node ${node.id}`}>
                  <MetaReplica node={node} leads={node.id === cluster.meta_leader} problem={problemOf(0, node.id)} />
                </td>
              ))}
              <td colspan={6} class="state">
                <State leader_node={cluster.meta_leader} margin={bareMetaMajority(cluster)} />
              </td>
            </tr>
            {groups.map((group) => (
              <tr key={group.id}>
                <th scope="row">Group {group.id}</th>
                {nodes.map(({ id }) => (
                  <td key={id} class="node" data-title={`Node ${id}`}>
                    <Replica group={group} node={id} problem={problemOf(group.id, id)} onTransfer={onTransfer} />
                  </td>
                ))}
                <td class="state">
                  <State {...group} splits={cluster.splits} margin={bareMajority(group, cluster)} />
                </td>
                <td class="end size" data-title="Size">
                  {typeof group.bytes === "number" ? formatBytes(group.bytes) : "–"}
                  {typeof group.streams === "number" && <small>{plural(group.streams, "stream")}</small>}
                </td>
                <td class="end" data-title="Term">
                  {group.leader_node === null ? "–" : group.term}
                </td>
                <td class="end" data-title="Applied">
                  {group.leader_node === null ? "–" : formatCount(group.applied)}
                </td>
                <td class="end" data-title="Slots">
                  {formatCount(group.slots)}
                </td>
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

interface StateProps extends Pick<Group, "leader_node" | "move"> {
  id?: number
  splits?: Splits
  /** How many replicas respond, if they are only just a majority. */
  margin?: string
}

function State({ id, leader_node, move, splits, margin }: StateProps) {
  if (leader_node === null) return <Badge tone="bad">No leader</Badge>
  const moving =
    move &&
    `Moving${move.from_node === null ? "" : ` from node ${move.from_node}`}${move.to_node === null ? "" : ` to node ${move.to_node}`}`
  const change = moving ?? (splits && describeSplit(id, splits))
  return (
    <>
      {change ? <Badge tone="info">{change}</Badge> : <span class="muted">Available</span>}
      {margin && <small class="note warning">{margin}: one more failure stops it</small>}
    </>
  )
}
