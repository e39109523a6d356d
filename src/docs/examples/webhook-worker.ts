// A webhook worker: Weir calls it when a stream matching orders/* has new messages.
import { createPublicKey, verify, type JsonWebKey } from "node:crypto"
import { stream } from "@durable-streams/client"
import { serve } from "@hono/node-server"
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { failover, headers, options } from "./weir.ts"

const SUBSCRIPTION = "audit"
const MAX_SKEW_SECONDS = 300

type Wake = {
  root?: string
  subscription_id: string
  wake_id: string
  generation: number
  callback_url: string
  callback_token: string
  streams: { path: string; acked_offset: string }[]
}

/** Your work goes here. Make it idempotent: after a failure, a message can arrive again. */
async function handle(name: string, message: unknown): Promise<void> {
  console.log(name, JSON.stringify(message))
}

async function call<T>(url: string, request?: RequestInit): Promise<T> {
  const response = await failover(url, request)
  if (!response.ok) throw new Error(`${url}: ${response.status} ${await response.text()}`)
  return response.json()
}

let cached = { keys: [] as JsonWebKey[], until: 0 }

/** Weir publishes a key six minutes before it signs with it, so a minute of caching misses none. */
async function signingKey(kid: string): Promise<JsonWebKey | undefined> {
  if (Date.now() > cached.until) {
    const { keys } = await call<{ keys: JsonWebKey[] }>(options("__ds/jwks.json").url)
    cached = { keys, until: Date.now() + 60_000 }
  }
  return cached.keys.find((key) => key.kid === kid)
}

async function isSigned(header: string, body: Buffer): Promise<boolean> {
  const [, time, kid, signature] = header.match(/^t=(\d+),kid=([^,]+),ed25519=([\w-]+)$/) ?? []
  if (!time || Math.abs(Date.now() / 1000 - Number(time)) > MAX_SKEW_SECONDS) return false
  const key = await signingKey(kid)
  if (!key) return false
  const signed = Buffer.concat([Buffer.from(`${time}.`), body])
  return verify(null, signed, createPublicKey({ key, format: "jwk" }), Buffer.from(signature, "base64url"))
}

/** Each ack renews the lease. If this fails, the lease expires and Weir sends another wake. */
async function work({ wake_id, generation, callback_url, callback_token, streams }: Wake): Promise<void> {
  const report = (progress: object) =>
    call(callback_url, {
      method: "POST",
      headers: { Authorization: `Bearer ${callback_token}` },
      body: JSON.stringify({ wake_id, generation, ...progress }),
    })
  // One response per stream is enough: whatever is left causes the next wake.
  for (const { path, acked_offset } of streams) {
    let offset = acked_offset
    try {
      const response = await stream({ ...options(path), offset, live: false })
      for (const message of await response.json()) await handle(decodeURIComponent(path), message)
      offset = response.offset
    } catch (error) {
      console.error(`${path}: ${error}`)
      continue
    }
    await report({ acks: [{ stream: path, offset }] })
  }
  await report({ done: true })
}

const app = new Hono().post("/", bodyLimit({ maxSize: 1 << 20 }), async (c) => {
  const body = Buffer.from(await c.req.arrayBuffer())
  if (!(await isSigned(c.req.header("Webhook-Signature") ?? "", body))) return c.text("Invalid signature", 401)
  const wake: Wake = JSON.parse(body.toString())
  // One key signs for all subscriptions of a cluster, also for those of tenants' roots.
  if (wake.root || wake.subscription_id !== SUBSCRIPTION) return c.text("Unknown subscription", 403)
  work(wake).catch(console.error)
  return c.body(null, 202)
})

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3001) }, async ({ port }) => {
  const webhook = { url: `http://127.0.0.1:${port}/` }
  const body = JSON.stringify({ type: "webhook", pattern: "orders/*", pending_only: true, webhook })
  await call(options(`__ds/subscriptions/${SUBSCRIPTION}`).url, { method: "PUT", headers, body })
  console.log(`Waiting for orders on ${webhook.url}`)
})
