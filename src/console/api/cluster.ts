import { type ApiRequest, jsonOf, post, send } from "./http"
import type { Totals } from "./retention"

export interface ClusterNode {
  id: number
  client_address: string
  admin_address: string
  zone: string
  state: "active" | "draining" | "lost" | "removed"
  answers: boolean
  replicas: number
  votes_in_meta_group: boolean
  in_the_way?: string[]
  program?: string
  cluster_versions?: { oldest: number; newest: number }
  trouble?: string
}

/** How a node judges itself. */
export interface NodeHealth {
  node: number
  status: string
  /** A label such as `disk-stalled`. */
  cause?: string | null
  detail?: string | null
  may_lead: boolean
  is_ready: boolean
}

export interface ReplicaProblem {
  node: number
  /** 0 stands for the node itself. */
  group: number
  kind: "damaged" | "disk-full" | "lagging" | "diverged" | "stopped" | "rolled-back" | "superseded" | "interrupted"
  file: string
  stream: string | null
  cause: string
  repair_error: string | null
}

/** A client that a node has refused in the last minute, for one reason. */
export interface Refused {
  node: number
  client: string
  reason: string
  requests: number
}

export interface Tier {
  url: string
  groups: number
  recalling_groups: number
  local_bytes: number
  tiered_bytes: number
  objects: number
  object_bytes: number
  requests_per_gib: number | null
  is_contested: boolean
}

export interface Splits {
  current: {
    group: number
    child: number
    stage: "copying" | "cleaning" | "aborting"
    copied_bytes: number
    total_bytes: number
  } | null
  next: number | null
  waiting_for: string | null
}

export interface Cluster {
  answered_by: number
  cluster_version: number
  meta_leader: number | null
  groups: number
  groups_without_leader: number[]
  silent_nodes: number[]
  unfit_leaders: number[]
  moves: number
  wanted_replicas: number
  settled: boolean
  nodes: ClusterNode[]
  /** Of the nodes that responded. */
  node_health: NodeHealth[]
  cordoned_nodes: number[]
  problems: ReplicaProblem[]
  warnings: string[]
  /** Those of `warnings` that concern the cold tier. */
  tier_warnings: string[]
  /** By key, a description of the nodes' values. */
  differing_settings: Record<string, string>
  recovery: { is_finished: boolean } | null
  missing_nodes: number
  refused: Refused[]
  /** Present while a split is in progress or wanted. */
  splits?: Splits
  tier?: Tier
  /** In seconds since 1970. */
  backed_up_at?: number
}

/** Older nodes report no totals, and neither does a group without a leader. */
export interface Group extends Partial<Totals> {
  id: number
  /** Of 4,096. */
  slots: number
  leader_node: number | null
  term: number
  applied: number
  replicas: { id: number; node: number; answers: boolean; lag: number | null }[]
  change?: string
  move?: { from_node: number | null; to_node: number | null }
}

/** The cluster, without its removed nodes. */
async function getCluster(signal: AbortSignal): Promise<Cluster> {
  const cluster = jsonOf<Cluster>(await send({ path: "v1/cluster", timeoutMs: 15_000 }, signal))
  // Behind a load balancer, an older node may respond.
  const { node_health = [], cordoned_nodes = [] } = cluster
  return { ...cluster, node_health, cordoned_nodes, nodes: cluster.nodes.filter((node) => node.state !== "removed") }
}

async function listGroups(signal: AbortSignal): Promise<Group[]> {
  return jsonOf<{ groups: Group[] }>(await send({ path: "v1/cluster/groups" }, signal)).groups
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
  post(`v1/cluster/groups/${group}/transfer`, { node })

export const splitGroup = (group: number): ApiRequest => post(`v1/cluster/groups/${group}/split`)

export const cordonNode = (node: number): ApiRequest => post(`v1/cluster/nodes/${node}/cordon`)

export const uncordonNode = (node: number): ApiRequest => post(`v1/cluster/nodes/${node}/uncordon`)

export const decommissionNode = (node: number): ApiRequest => post(`v1/cluster/nodes/${node}/decommission`)

export const activateNode = (node: number): ApiRequest => post(`v1/cluster/nodes/${node}/activate`)
