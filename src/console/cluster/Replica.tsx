import { Crown } from "lucide-preact"
import type { ClusterNode, Group, ReplicaProblem } from "../api/cluster"
import { formatCount } from "../lib/format"
import type { Transfer } from "./dialogs"

const PROBLEMS = {
  damaged: "Damaged",
  "disk-full": "Disk full",
  lagging: "Lagging",
  diverged: "Diverged",
  stopped: "Stopped",
  "rolled-back": "Went back",
  superseded: "Superseded",
  interrupted: "Interrupted",
}

interface Props {
  group: Group
  node: number
  problem?: ReplicaProblem
  onTransfer: (transfer: Transfer) => void
}

/** A cell of the matrix: the group's replica on a node, if it has one there. */
export function Replica({ group, node, problem, onTransfer }: Props) {
  const replica = group.replicas.find((each) => each.node === node)
  if (!replica) return null
  const leads = group.leader_node === node
  const lag = replica.lag ? ` · ${formatCount(replica.lag)} behind` : ""
  if (problem)
    return (
      <span class="replica bad" title={problem.cause}>
        {leads && <Crown />}
        {PROBLEMS[problem.kind]}
        {lag}
      </span>
    )
  if (leads) return <Leader />
  if (!replica.answers) return <span class="replica bad">Down{lag}</span>
  if (group.move?.to_node === node) return <span class="replica warning">Joining{lag}</span>
  if (group.leader_node === null) return <span class="replica warning">Waiting</span>
  return (
    <button
      class="replica neutral"
      title={`Transfer group ${group.id} to node ${node}`}
      onClick={() => onTransfer({ group: group.id, node })}
    >
      Follower{lag}
    </button>
  )
}

export function MetaReplica({ node, leads, problem }: { node: ClusterNode; leads: boolean; problem?: ReplicaProblem }) {
  if (problem)
    return (
      <span class="replica bad" title={problem.cause}>
        {leads && <Crown />}
        {PROBLEMS[problem.kind]}
      </span>
    )
  if (leads) return <Leader />
  if (!node.answers) return <span class="replica bad">Down</span>
  return <span class="replica neutral">{node.votes_in_meta_group ? "Voter" : "Learner"}</span>
}

function Leader() {
  return (
    <span class="replica info">
      <Crown />
      Leader
    </span>
  )
}
