// Verifies the webhooks of subscriptions.
import type { Connection } from "./connection.ts"
import { WeirError } from "./errors.ts"
import { getJson } from "./list.ts"
import { concat, fromBase64 } from "./messages.ts"

const MAX_SKEW_SECONDS = 300
/** Weir publishes a key six minutes before it signs with it, so this much caching misses none. */
const KEYS_MAX_AGE_MS = 60_000

export interface WebhookOptions {
  /** The subscription's id. One key signs for all subscriptions of a cluster, also for other tenants'. */
  subscription: string
  /** The root below which the subscription was created, if any. */
  root?: string
}

/** The body of a webhook. */
export interface Wake {
  root?: string
  subscription_id: string
  wake_id: string
  generation: number
  callback_url: string
  callback_token: string
  /** Each `path` is percent-encoded, and relative to the root. */
  streams: { path: string; acked_offset: string; tail_offset: string; has_pending: boolean }[]
}

type Key = JsonWebKey & { kid: string }

export class Webhooks {
  readonly #connection: Connection
  #keys: { all: Promise<Key[]>; until: number } | undefined

  constructor(connection: Connection) {
    this.#connection = connection
  }

  async verify(request: Request, { subscription, root }: WebhookOptions): Promise<Wake> {
    const refuse = (reason: string) => new WeirError("invalid-webhook", `the webhook ${reason}`, { status: 401 })
    const header = request.headers.get("webhook-signature") ?? ""
    const [, time, kid, signature] = header.match(/^t=(\d+),kid=([^,]+),ed25519=([\w-]{86})$/) ?? []
    if (!time || !signature) throw refuse("has no signature")
    if (Math.abs(Date.now() / 1000 - Number(time)) > MAX_SKEW_SECONDS) {
      throw refuse("has a timestamp more than five minutes off this machine's clock")
    }
    const found = (await this.#currentKeys()).find((key) => key.kid === kid)
    if (!found) throw refuse("is signed with an unknown key")
    const key = await crypto.subtle.importKey("raw", fromBase64(found.x ?? ""), "Ed25519", false, ["verify"])
    const body = new Uint8Array(await request.arrayBuffer())
    const signed = concat([new TextEncoder().encode(`${time}.`), body])
    if (!(await crypto.subtle.verify("Ed25519", key, fromBase64(signature), signed))) throw refuse("has a wrong signature")
    const wake: Wake = JSON.parse(new TextDecoder().decode(body))
    if (wake.subscription_id !== subscription || wake.root !== root) {
      throw new WeirError("invalid-webhook", "the webhook belongs to another subscription", { status: 403 })
    }
    return wake
  }

  #currentKeys(): Promise<Key[]> {
    if (!this.#keys || performance.now() > this.#keys.until) {
      const all = getJson<{ keys: Key[] }>(this.#connection, "/v1/stream/__ds/jwks.json", "keys", {}).then(({ keys }) => keys)
      all.catch(() => (this.#keys = undefined))
      this.#keys = { all, until: performance.now() + KEYS_MAX_AGE_MS }
    }
    return this.#keys.all
  }
}
