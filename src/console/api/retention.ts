import { type ApiRequest, jsonOf, post, send } from "./http"

/** Usage and dry runs visit every stream below their prefix. */
const SCAN_TIMEOUT_MS = 300_000

export interface Totals {
  bytes: number
  streams: number
}

interface StreamUsage {
  name: string
  bytes: number
  bytes_per_minute: number
}

interface QuotaLimits {
  max_bytes?: number | null
  max_streams?: number | null
}

/** The optional fields are for administrators. */
export interface Usage extends Totals {
  prefix: string
  tiered_bytes?: number
  prefixes: (Totals & { prefix: string })[]
  truncated: boolean
  largest?: StreamUsage[]
  busiest?: StreamUsage[]
  quota?: QuotaLimits
  drops?: Totals
}

export interface Policy extends QuotaLimits {
  prefix: string
  retain_bytes?: number | null
  retain_seconds?: number | null
  retain_all?: boolean
  delete_when_empty?: boolean
  max_subscriptions?: number | null
  /** Set by the server for a prefix such as `users/*`. */
  each_child?: boolean
}

export interface PolicyState extends Policy {
  used_bytes: number | null
  used_streams: number | null
  pending: boolean
}

export interface PolicyChange {
  kind: "set" | "delete"
  policy: Policy
}

export async function getUsage(prefix: string, signal: AbortSignal): Promise<Usage> {
  const response = await send({ path: "v1/usage", query: { prefix, limit: 10 }, timeoutMs: SCAN_TIMEOUT_MS }, signal)
  // A client's own usage has its quota at the top level.
  const { max_bytes, max_streams, ...usage } = jsonOf<Usage & QuotaLimits>(response)
  return { quota: { max_bytes, max_streams }, ...usage }
}

export async function listPolicies(signal: AbortSignal): Promise<PolicyState[]> {
  return jsonOf<{ policies: PolicyState[] }>(await send({ path: "v1/policies" }, signal)).policies
}

export function changePolicy({ kind, policy }: PolicyChange, dry_run?: true): ApiRequest {
  return kind === "set"
    ? post("v1/policies", { ...policy, dry_run })
    : post("v1/policies/delete", { prefix: policy.prefix, dry_run })
}

/** A dry run, with the policies as they are now. */
export async function previewPolicy(
  change: PolicyChange,
  signal: AbortSignal,
): Promise<Usage & { policies: Policy[] }> {
  const usage = jsonOf<Usage>(await send({ ...changePolicy(change, true), timeoutMs: SCAN_TIMEOUT_MS }, signal))
  return { ...usage, policies: await listPolicies(signal) }
}
