// Whether a group has lost replicas, so that it has only just a majority.
import type { Cluster, Group } from "../api/cluster"

/** Such as “2 of 3 replicas”, if one more failure would stop a group that should survive one. */
function describeMargin(voters: { answers: boolean }[], wanted: number): string | undefined {
  const responding = voters.filter(({ answers }) => answers).length
  const total = Math.max(voters.length, wanted)
  const isBare = responding === Math.floor(voters.length / 2) + 1 && responding < total
  return isBare ? `${responding} of ${total} replicas` : undefined
}

/** A replica that is still joining has no vote. */
export const bareMajority = (
  { replicas, move, leader_node }: Group,
  { wanted_replicas }: Cluster,
): string | undefined =>
  leader_node === null
    ? undefined
    : describeMargin(
        replicas.filter(({ node }) => node !== move?.to_node),
        wanted_replicas,
      )

export const bareMetaMajority = ({ nodes }: Cluster): string | undefined =>
  describeMargin(
    nodes.filter((node) => node.votes_in_meta_group),
    0,
  )
