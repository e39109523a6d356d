import {
  activateNode,
  type Cluster,
  type ClusterNode,
  cordonNode,
  decommissionNode,
  splitGroup,
  transferLeadership,
  uncordonNode,
} from "../api/cluster"
import { plural } from "../lib/format"
import { Notice } from "../ui/Notice"
import { RequestDialog } from "../ui/RequestDialog"

export interface Transfer {
  group: number
  node: number
}

interface NodeProps {
  node: ClusterNode
  onClose: () => void
}

export function TransferDialog({ group, node, onClose }: Transfer & { onClose: () => void }) {
  return (
    <RequestDialog
      title={`Transfer group ${group} to node ${node}?`}
      action="Transfer"
      done="Transfer requested"
      onClose={onClose}
      request={() => transferLeadership(group, node)}
    >
      <p>
        The replica on node {node} becomes the leader. Writes to the group wait for a moment. From cluster version 8 on,
        the balancer leaves it there for ten minutes.
      </p>
    </RequestDialog>
  )
}

export function SplitDialog({ group, onClose }: { group: number; onClose: () => void }) {
  return (
    <RequestDialog
      title={`Split group ${group}?`}
      action="Split"
      done="Split requested"
      onClose={onClose}
      request={() => splitGroup(group)}
    >
      <p>
        Half of its streams move to a new group, and their requests wait for a moment. Groups cannot be merged again.
      </p>
    </RequestDialog>
  )
}

export function CordonDialog({ node, onClose }: NodeProps) {
  return (
    <RequestDialog
      title={`Cordon node ${node.id}?`}
      action="Cordon"
      done="Node cordoned"
      onClose={onClose}
      request={() => cordonNode(node.id)}
    >
      <p>
        Until you uncordon it, the node hands over every group that another replica can lead. It keeps its replicas, and
        serves clients.
      </p>
    </RequestDialog>
  )
}

export function UncordonDialog({ node, onClose }: NodeProps) {
  return (
    <RequestDialog
      title={`Uncordon node ${node.id}?`}
      action="Uncordon"
      done="Node uncordoned"
      onClose={onClose}
      request={() => uncordonNode(node.id)}
    >
      <p>The node gets its share of the leaders again, if it is healthy.</p>
    </RequestDialog>
  )
}

export function DecommissionDialog({ cluster, node, onClose }: NodeProps & { cluster: Cluster }) {
  const others = cluster.nodes.filter(({ id, state }) => id !== node.id && state === "active").length
  return (
    <RequestDialog
      title={`Decommission node ${node.id}?`}
      action="Decommission"
      done="Decommissioning started"
      destructive
      onClose={onClose}
      request={() => decommissionNode(node.id)}
    >
      <p>
        This moves {plural(node.replicas, "replica")} away from <strong>{node.client_address}</strong>. The node serves
        until you shut it down and run <code>weir cluster remove {node.id}</code>.
      </p>
      {others < cluster.wanted_replicas && (
        <Notice tone="warning">No other node can take its replicas. It keeps them until you add one.</Notice>
      )}
    </RequestDialog>
  )
}

export function ActivateDialog({ node, onClose }: NodeProps) {
  return (
    <RequestDialog
      title={`Activate node ${node.id}?`}
      action="Activate"
      done="Node activated"
      onClose={onClose}
      request={() => activateNode(node.id)}
    >
      <p>This cancels the decommissioning. The node gets its share of the replicas again.</p>
    </RequestDialog>
  )
}
