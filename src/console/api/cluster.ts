import type { Body, Schemas } from "./admin"
import { type ApiRequest, jsonOf, post, send } from "./http"
import type { Totals } from "./retention"

export type ClusterNode = Schemas["Node"]
export type NodeHealth = Schemas["NodeHealth"]
export type ReplicaProblem = Schemas["ReplicaProblem"]
export type Refused = Schemas["Refused"]
export type Tier = Schemas["Tier"]
export type Splits = Schemas["Splits"]
export type WorkSummary = Schemas["WorkSummary"]
export type WorkEntry = Schemas["WorkEntry"]
export type Cluster = Schemas["Cluster"]
export type Group = Schemas["Group"]

/** The cluster, without its removed nodes. */
async function getCluster(signal: AbortSignal): Promise<Cluster> {
  const cluster = jsonOf<Cluster>(await send({ path: "v1/cluster", timeoutMs: 15_000 }, signal))
  const nodes = cluster.nodes.filter((node) => node.state !== "removed")
  return { ...cluster, nodes }
}

async function listGroups(signal: AbortSignal): Promise<Group[]> {
  return jsonOf<Schemas["Groups"]>(await send({ path: "v1/cluster/groups" }, signal)).groups
}

/** The cluster with its nodes ordered by zone, and its groups. */
export async function getLayout(signal: AbortSignal): Promise<{ cluster: Cluster; groups: Group[] }> {
  const [cluster, groups] = await Promise.all([getCluster(signal), listGroups(signal)])
  cluster.nodes.sort((a, b) => a.zone.localeCompare(b.zone) || a.id - b.id)
  return { cluster, groups }
}

export const respondingNodes = ({ nodes }: Cluster): number => nodes.filter(({ answers }) => answers).length

/** The streams and bytes of the whole cluster, if every group has reported its own. */
export function totalsOf(groups: Group[]): Totals | undefined {
  const totals = { streams: 0, bytes: 0 }
  for (const { streams, bytes } of groups) {
    if (typeof streams !== "number" || typeof bytes !== "number") return undefined
    totals.streams += streams
    totals.bytes += bytes
  }
  return totals
}

export const transferLeadership = (group: number, node: number): ApiRequest =>
  post(`v1/cluster/groups/${group}/transfer`, { node } satisfies Body<"transferLeadership">)

export const splitGroup = (group: number): ApiRequest => post(`v1/cluster/groups/${group}/split`)

export const cordonNode = (node: number): ApiRequest => post(`v1/cluster/nodes/${node}/cordon`)

export const uncordonNode = (node: number): ApiRequest => post(`v1/cluster/nodes/${node}/uncordon`)

export const decommissionNode = (node: number): ApiRequest => post(`v1/cluster/nodes/${node}/decommission`)

export const activateNode = (node: number): ApiRequest => post(`v1/cluster/nodes/${node}/activate`)
