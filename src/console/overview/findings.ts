// Turns the cluster's status and the node's metrics into problems with advice. The advice follows src/docs/failures.md.
import type { Cluster, ClusterNode, Group, ReplicaProblem } from "../api/cluster"
import type { Metrics } from "../api/metrics"
import type { PolicyState } from "../api/retention"
import type { Subscription } from "../api/subscriptions"
import { healthOf, sicknessOf } from "../cluster/health"
import { bareMajority } from "../cluster/margin"
import { formatBytes, formatCount, formatDuration, formatReasons, plural, sentence } from "../lib/format"
import type { View } from "../lib/route"
import { type Fullness, fullnessOf } from "../policies/fullness"

const CERTIFICATE_WARNING_SECONDS = 14 * 86_400
const SEVERITIES = ["bad", "warning", "info"] as const

export interface Finding {
  tone: (typeof SEVERITIES)[number]
  /** A lower-case clause, so that it also fits into the summary. */
  title: string
  /** The server's own words. */
  detail?: string
  /** Backticks enclose commands and settings. */
  advice: string
  view?: View
}

/** All findings, the most severe first. */
export function diagnose(
  cluster: Cluster,
  groups: Group[],
  metrics?: Metrics,
  subscriptions: Subscription[] = [],
  policies: PolicyState[] = [],
): Finding[] {
  const ofCluster = [
    ...recoveryFindings(cluster),
    ...quorumFindings(cluster),
    ...cluster.nodes.flatMap((node) => [...healthFindings(cluster, node), ...nodeFindings(cluster, node)]),
    ...cluster.problems.map(replicaFinding),
    ...marginFindings(cluster, groups),
  ]
  const findings: Finding[] = [
    ...[...ofCluster, ...layoutFindings(cluster, ofCluster.length > 0)].map((finding) => ({
      ...finding,
      view: "cluster" as const,
    })),
    ...leadershipFindings(cluster),
    ...tierFindings(cluster),
    ...(metrics ? metricFindings(metrics) : []),
    ...quotaFindings(policies, metrics),
    ...subscriptionFindings(subscriptions, metrics),
  ]
  return SEVERITIES.flatMap((tone) => findings.filter((finding) => finding.tone === tone))
}

/** The cluster's health in one sentence. */
export function summarize(cluster: Cluster, [worst]: Finding[]): { tone: "good" | "warning" | "bad"; text: string } {
  if (worst?.tone === "bad") return { tone: "bad", text: `The cluster is unhealthy: ${worst.title}.` }
  if (worst?.tone === "warning") return { tone: "warning", text: `The cluster is serving, but ${worst.title}.` }
  const nodes = cluster.nodes.length === 1 ? "its node responds" : `all ${cluster.nodes.length} nodes respond`
  return { tone: "good", text: `The cluster is healthy: ${nodes}, and every group has a leader.` }
}

function* recoveryFindings({ recovery }: Cluster): Iterable<Finding> {
  if (!recovery || recovery.is_finished) return
  yield {
    tone: "bad",
    title: "a recovery has not finished",
    advice: "No client is served until then. If a survivor has failed, start it, or repeat `weir cluster recover`.",
  }
}

function* quorumFindings({ groups, groups_without_leader: { length }, meta_leader }: Cluster): Iterable<Finding> {
  if (length > 0) {
    yield {
      tone: "bad",
      title: `${length} of ${plural(groups, "group")} ${length === 1 ? "has" : "have"} no leader`,
      advice:
        "Their streams take no writes. An election takes seconds; if this lasts, bring back a majority of the nodes. " +
        "If their disks are lost, run `weir cluster recover`.",
    }
  }
  if (meta_leader === null) {
    yield {
      tone: "bad",
      title: "the meta group has no leader",
      advice: "Nodes cannot join or leave, and revocable tokens stop working. Bring back a majority of its voters.",
    }
  }
}

function* marginFindings(cluster: Cluster, groups: Group[]): Iterable<Finding> {
  const margins = groups.flatMap((group) => bareMajority(group, cluster) ?? [])
  if (margins.length === 0) return
  yield {
    tone: "warning",
    title: `one more failure stops ${margins.length} of ${plural(groups.length, "group")}`,
    detail: `${margins.length === 1 ? "It has" : "They have"} only ${[...new Set(margins)].join(" or ")}.`,
    advice: "Stop no other node until the missing replicas are back.",
  }
}

function* nodeFindings(cluster: Cluster, { id, state, answers, in_the_way }: ClusterNode): Iterable<Finding> {
  if (state !== "active") {
    yield {
      tone: answers ? "info" : "warning",
      title: `node ${id} is ${state}`,
      detail: formatReasons(in_the_way ?? []),
      advice: in_the_way?.length
        ? "Wait for its replicas to move. If no other node can take them, add one with `weir serve --join`."
        : `Shut it down, and run \`weir cluster remove ${id}\`.`,
    }
  } else if (!answers) {
    yield {
      tone: "warning",
      title: `node ${id} does not respond`,
      advice: "Start it, or check its network and log. If it will not return, add a node and decommission this one.",
    }
  } else if (cluster.silent_nodes.includes(id)) {
    yield {
      tone: "warning",
      title: `a replica on node ${id} does not respond`,
      advice: "It may be starting or being rebuilt. If this lasts, check the node’s log.",
    }
  }
}

const DISK_ADVICE = "Check its volume, and what else uses it."
const LINK_ADVICE = "Check the network between the nodes’ peer ports, in both directions."
const ADVICE_BY_CAUSE: Record<string, string> = {
  "disk-stalled": DISK_ADVICE,
  "disk-slow": DISK_ADVICE,
  "apply-stalled": DISK_ADVICE,
  "storage-hung": DISK_ADVICE,
  "disk-full": "Enlarge the disk, or trim or delete streams.",
  "cpu-starved": "Check its CPU limit, swapping, and what else runs on its machine.",
  "network-slow": LINK_ADVICE,
  "link-broken": LINK_ADVICE,
  "port-blocked": LINK_ADVICE,
  "leader-unreachable": LINK_ADVICE,
  "no-majority": "Start the nodes that are down, or check the network to them.",
  "clock-wrong": "Correct its clock.",
}

function* healthFindings(cluster: Cluster, { id, trouble }: ClusterNode): Iterable<Finding> {
  const health = healthOf(cluster, id)
  const sickness = sicknessOf(health)
  // A sick node that may lead has an unhealthy replica, which is a finding of its own.
  if (trouble || (sickness && !health?.may_lead)) {
    const reason = health?.detail || trouble
    yield {
      tone: cluster.unfit_leaders.includes(id) ? "bad" : "warning",
      title: `node ${id} is ${sickness?.toLowerCase() ?? "unfit to lead"}`,
      detail: reason && sentence(reason),
      advice: ADVICE_BY_CAUSE[health?.cause ?? ""] ?? "Check the node’s log, disk and network.",
    }
  }
}

/** Nodes that lead nothing, although they work. That does not unsettle the cluster. */
function* leadershipFindings({ node_health, cordoned_nodes }: Cluster): Iterable<Finding> {
  for (const { node } of node_health.filter(({ status }) => status === "probation")) {
    yield {
      tone: "info",
      title: `node ${node} is on probation`,
      advice: "It has failed recently, and leads again once it has stayed healthy for a while.",
      view: "cluster",
    }
  }
  for (const node of cordoned_nodes) {
    yield {
      tone: "info",
      title: `node ${node} is cordoned`,
      advice: `Other nodes lead its groups until you run \`weir cluster uncordon ${node}\`.`,
      view: "cluster",
    }
  }
}

const REPLICA_PROBLEMS = {
  damaged: ["is damaged", "Weir repairs it from another replica. Check the disk, then run `weir cluster scrub`."],
  "disk-full": ["is out of disk space", "Enlarge the disk, or trim or delete streams."],
  lagging: ["lags behind", "Other replicas serve its reads. Check the node’s disk, CPU and network."],
  diverged: ["has diverged", "Keep the node’s files. `weir cluster recover --dry-run` shows what each side has."],
  stopped: ["has stopped", "This is a bug in Weir. Keep the node’s log and a copy of its files, then restart it."],
  "rolled-back": ["went back in time", "Start the nodes that are down, so that it can rejoin."],
  superseded: [
    "was left out of a recovery or a restore",
    "Unless it has more than the cluster, empty its data directory.",
  ],
  interrupted: ["waits for an interrupted recovery", "Start all nodes, or repeat `weir cluster recover`."],
} as const

function replicaFinding({ node, group, kind, file, stream, cause, repair_error }: ReplicaProblem): Finding {
  const [state, advice] = REPLICA_PROBLEMS[kind]
  const details = [
    cause,
    stream && `Stream: ${stream}`,
    file && `File: ${file}`,
    repair_error && `The repair failed: ${repair_error}`,
  ]
  const unrepaired = kind === "damaged" && repair_error
  const isWholeNode = group === 0 && kind !== "damaged"
  return {
    tone: unrepaired || kind === "diverged" || kind === "stopped" || kind === "superseded" ? "bad" : "warning",
    title: isWholeNode ? `node ${node} ${state}` : `the replica of group ${group} on node ${node} ${state}`,
    detail: details.flatMap((text) => (text ? sentence(text) : [])).join(" "),
    advice: unrepaired
      ? "Bring back a node with an intact replica. Without one, delete the stream or restore a backup."
      : advice,
  }
}

/** `explained` says whether other findings already account for a cluster that is not settled. */
function* layoutFindings(cluster: Cluster, explained: boolean): Iterable<Finding> {
  if (cluster.missing_nodes > 0) {
    yield {
      tone: "warning",
      title: `${plural(cluster.missing_nodes, "configured node")} never joined`,
      advice: "Start every node that the setting `nodes` lists, and check that they reach each other’s peer port.",
    }
  } else if (cluster.moves > 0 || (!cluster.settled && !explained)) {
    yield {
      tone: "info",
      title: cluster.splits ? "groups are being split" : "replicas are being rebalanced",
      advice: "Let it finish before you stop a node: `weir cluster status --wait` returns then.",
    }
  }
  const differing = Object.entries(cluster.differing_settings)
  for (const [key, values] of differing) {
    yield {
      tone: "warning",
      title: `the nodes differ in the setting ${key}`,
      detail: `It is ${values}.`,
      advice: "Give all nodes the same value, and restart them one at a time.",
    }
  }
  const isShown = (warning: string) =>
    cluster.tier_warnings.includes(warning) ||
    cluster.node_health.some((health) => sicknessOf(health) && health.detail && warning.includes(health.detail)) ||
    differing.some(([, values]) => warning.endsWith(values))
  for (const warning of cluster.warnings.filter((warning) => !isShown(warning))) {
    yield {
      tone: "info",
      title: "the status has a warning",
      detail: sentence(warning),
      advice: "`weir cluster status` shows it for as long as it applies.",
    }
  }
  if (cluster.nodes.every((node) => (node.cluster_versions?.newest ?? 0) > cluster.cluster_version)) {
    yield {
      tone: "info",
      title: "all nodes support a newer cluster version",
      advice: "Wait for `upgrade_after`, or run `weir cluster upgrade`. Older binaries are refused afterwards.",
    }
  }
}

function* tierFindings({ tier, tier_warnings }: Cluster): Iterable<Finding> {
  if (tier_warnings.length === 0) return
  yield {
    tone: "warning",
    title: "the cold tier has a problem",
    detail: formatReasons(tier_warnings),
    advice: tier?.is_contested
      ? "Find out which cluster is the copy. Reads and uploads go on meanwhile."
      : "Reads of old data may get 503, and disks fill. Check `tier_url`, the `AWS_*` variables and the bucket.",
  }
}

/** Gauges that indicate a problem unless they are 0. */
const ALARMS: Record<string, Finding> = {
  weir_refuses_writes: {
    tone: "bad",
    title: "this node refuses writes for lack of disk space",
    advice: "Enlarge the disk, or trim or delete streams.",
    view: "usage",
  },
  weir_split_failed: {
    tone: "warning",
    title: "a split was aborted",
    advice: "It is tried again. `weir cluster split` gives the cause.",
    view: "cluster",
  },
  weir_tls_files_refused: {
    tone: "warning",
    title: "this node cannot use its new TLS files",
    advice: "The previous certificate stays in use. The node’s log says what to correct.",
  },
  weir_auth_source_refused: {
    tone: "warning",
    title: "this node cannot load its secrets or JWKS",
    advice: "The previous keys stay in force. The node’s log says what to correct.",
  },
}

function* metricFindings(metrics: Metrics): Iterable<Finding> {
  for (const [name, finding] of Object.entries(ALARMS)) {
    if (metrics.sum(name) > 0) yield finding
  }
  for (const { labels, value } of metrics.series("weir_tls_certificate_expiry_timestamp_seconds")) {
    const left = value - metrics.atSeconds
    if (left >= CERTIFICATE_WARNING_SECONDS) continue
    yield {
      tone: left > 0 ? "warning" : "bad",
      title: `the certificate for ${labels.purpose} ${left > 0 ? `expires in ${formatDuration(left)}` : "has expired"}`,
      advice: "Replace the certificate’s files. The node reloads them without a restart.",
    }
  }
}

const listAffected = (names: string[]): string | undefined =>
  names.length > 0 ? `Affected: ${names.slice(0, 5).join(", ")}${names.length > 5 ? " and more" : ""}` : undefined

function quotasThatAre(fullness: Fullness, policies: PolicyState[]): string[] {
  return policies.flatMap(({ prefix, used_bytes, max_bytes, used_streams, max_streams }) => {
    const quotas: string[] = []
    if (fullnessOf(used_bytes, max_bytes) === fullness) {
      quotas.push(`${prefix} (${formatBytes(used_bytes ?? 0)} of ${formatBytes(max_bytes ?? 0)})`)
    }
    if (fullnessOf(used_streams, max_streams) === fullness) {
      quotas.push(`${prefix} (${formatCount(used_streams ?? 0)} of ${plural(max_streams ?? 0, "stream")})`)
    }
    return quotas
  })
}

/** The metric is there without a quorum too, when the policies are not. */
function* quotaFindings(policies: PolicyState[], metrics?: Metrics): Iterable<Finding> {
  const usedUp = quotasThatAre("used up", policies)
  if (usedUp.length > 0 || metrics?.sum("weir_quotas_exceeded")) {
    yield {
      tone: "warning",
      title: "a quota is used up",
      detail: listAffected(usedUp),
      advice: "Writes below its prefix get 413. Raise the quota, or trim or delete streams.",
      view: "policies",
    }
  }
  const nearlyFull = quotasThatAre("nearly full", policies)
  if (nearlyFull.length > 0) {
    yield {
      tone: "warning",
      title: "a quota is nearly full",
      detail: listAffected(nearlyFull),
      advice: "Once it is used up, writes below its prefix get 413. Raise the quota, or trim or delete streams.",
      view: "policies",
    }
  }
}

const STUCK_SUBSCRIPTIONS = {
  failing: {
    title: "subscriptions are failing",
    advice: "Check the errors on their pages. The work is retried.",
  },
  unclaimed: { title: "subscriptions wait for a worker", advice: "Start their workers." },
}

/** The list is one page, and the metric covers the groups that this node leads, so each may see what the other misses. */
function* subscriptionFindings(subscriptions: Subscription[], metrics?: Metrics): Iterable<Finding> {
  for (const [condition, finding] of Object.entries(STUCK_SUBSCRIPTIONS)) {
    const ids = subscriptions.filter((each) => each.condition === condition).map(({ id }) => id)
    if (ids.length > 0 || metrics?.sum("weir_subscriptions", (labels) => labels.condition === condition)) {
      yield { ...finding, tone: "warning", detail: listAffected(ids), view: "subscriptions" }
    }
  }
}
