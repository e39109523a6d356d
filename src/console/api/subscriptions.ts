import { ApiError } from "./error"
import { jsonOf, type MaybeStale, readAvailable } from "./http"

export interface Link {
  /** Percent-encoded. */
  path: string
  link_type: "explicit" | "glob"
  acked_offset: string
  tail_offset?: string
  pending_bytes?: number
  trimmed_bytes?: number
}

export interface Subscription {
  id: string
  type: "webhook" | "pull-wake"
  condition: "idle" | "awake" | "unclaimed" | "failing"
  description?: string
  pattern?: string
  webhook?: { url: string }
  wake_stream?: string
  lease_ttl_ms: number
  created_at: string
  created_by?: { token?: string; subject?: string | null }
  streams: Link[]
  linked_streams: number
  pending_streams: number
  pending_bytes: number
  streams_left_out?: boolean
  suspended?: string
  wake?: { holder?: string; lease_expires_at?: string }
  delivery?: { failures: number; last_failure: string | null; next_attempt_at?: string }
  last_answer?: { at: string; status?: number; failure?: string }
}

export interface SubscriptionList {
  subscriptions: Subscription[]
  more: boolean
}

type Filter = { prefix?: string; after?: string; stream?: string; limit?: number; max_streams?: number }

/** With `administer` it lists all subscriptions, and otherwise those that the viewer's grants cover. */
export function listSubscriptions(
  administer: boolean,
  filter: Filter,
  signal: AbortSignal,
): Promise<MaybeStale<SubscriptionList>> {
  const path = administer ? "v1/subscriptions" : "v1/stream/__ds/subscriptions"
  return readAvailable({ path, query: { limit: 50, max_streams: 0, ...filter } }, jsonOf<SubscriptionList>, signal)
}

/** Uses the list, which also works without a quorum. */
export async function getSubscription(
  administer: boolean,
  id: string,
  signal: AbortSignal,
): Promise<MaybeStale<Subscription>> {
  const page = await listSubscriptions(administer, { prefix: id, limit: 1, max_streams: 100 }, signal)
  const [first] = page.subscriptions
  if (first?.id !== id) throw new ApiError(404, "SUBSCRIPTION_NOT_FOUND", "No subscription has this id.")
  return { ...first, stale: page.stale }
}
