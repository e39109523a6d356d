import type { Cluster, NodeHealth } from "../api/cluster"

const SICKNESSES: Record<string, string> = { impaired: "Impaired", "cut-off": "Cut off", stalled: "Stalled" }

export const healthOf = (cluster: Cluster, id: number): NodeHealth | undefined =>
  cluster.node_health.find(({ node }) => node === id)

/** The name of a node's status, if the node is sick. */
export const sicknessOf = (health?: NodeHealth): string | undefined => health && SICKNESSES[health.status]
