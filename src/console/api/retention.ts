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

export interface Usage extends Totals {
  prefix: string
  tiered_bytes: number
  prefixes: (Totals & { prefix: string })[]
  truncated: boolean
  largest: StreamUsage[]
  busiest: StreamUsage[]
  drops?: Totals
}

export interface Policy {
  prefix: string
  retain_bytes?: number | null
  retain_seconds?: number | null
  retain_all?: boolean
  max_bytes?: number | null
  max_streams?: number | null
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
  return jsonOf(await send({ path: "v1/usage", query: { prefix, limit: 10 }, timeoutMs: SCAN_TIMEOUT_MS }, signal))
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
