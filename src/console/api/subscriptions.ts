import { ApiError } from "./error"
import { type ApiRequest, jsonOf, type MaybeStale, post, readAvailable, send } from "./http"

export interface Link {
  /** Percent-encoded. */
  path: string
  link_type: "explicit" | "glob"
  acked_offset: string
  tail_offset?: string
  pending_bytes?: number
  trimmed_bytes?: number
  /** These two only in a worker subscription. */
  holder?: string
  failure?: { attempts: number; error: string; next_attempt_at?: string }
}

/** A response of a webhook's receiver. */
export interface Answer {
  at: string
  status?: number
  failure?: string
}

export interface Subscription {
  /** Below a declared root it is `root//id`. */
  id: string
  type: "worker" | "webhook" | "pull-wake"
  condition: "idle" | "awake" | "unclaimed" | "failing"
  description?: string
  pattern?: string
  webhook?: { url: string; header_names?: string[] }
  pending_only?: boolean
  /** Set after the receiver has refused a wake as too large. */
  wake_limit?: number
  wake_stream?: string
  lease_ttl_ms: number
  created_at: string
  created_by?: { token?: string; subject?: string | null; expires_at?: string }
  streams: Link[]
  linked_streams: number
  pending_streams: number
  pending_bytes: number
  streams_left_out?: boolean
  failing_streams?: number
  missed_streams?: number
  suspended?: string
  wake?: { holder?: string; lease_expires_at?: string }
  delivery?: { failures: number; last_failure: string | null; next_attempt_at?: string }
  last_answer?: Answer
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

const pathOf = (id: string): string => `v1/stream/__ds/subscriptions/${encodeURIComponent(id)}`

export async function listAnswers(id: string, signal: AbortSignal): Promise<Answer[]> {
  return jsonOf<{ answers: Answer[] }>(await send({ path: `${pathOf(id)}/answers` }, signal)).answers
}

interface Update {
  webhook?: { url?: string; headers?: Record<string, string> }
  pending_only?: boolean
}

export const updateSubscription = (id: string, update: Update): ApiRequest => post(`${pathOf(id)}/update`, update)

/**
 * Any update ends the backoff, so this repeats a value. With a `wake_limit` the description says `pending_only`
 * whatever was configured, and repeating that would make it permanent.
 */
export function retrySubscription({ id, type, webhook, pending_only = false, wake_limit }: Subscription): ApiRequest {
  if (type === "worker") return post(`${pathOf(id)}/retry`, {})
  return updateSubscription(id, wake_limit === undefined ? { pending_only } : { webhook: { url: webhook?.url } })
}

/** With the offset, it skips no other message than the one that the viewer has seen fail. */
export const skipMessage = (id: string, { path, acked_offset }: Link): ApiRequest =>
  post(`${pathOf(id)}/skip`, { path, offset: acked_offset })

export const deleteSubscription = (id: string): ApiRequest => ({ method: "DELETE", path: pathOf(id) })
