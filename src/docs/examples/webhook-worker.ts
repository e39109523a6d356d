// A webhook worker: Weir calls it when a stream matching orders/* has new messages.
import { serve } from "@hono/node-server"
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { Weir, WeirError, type Wake } from "weir-client"
import { nodes, token } from "./settings.ts"

const SUBSCRIPTION = "audit"

const weir = new Weir({ nodes, token })

/** Your work goes here. Make it idempotent: after a failure, a message can arrive again. */
async function handle(name: string, message: unknown): Promise<void> {
  console.log(name, JSON.stringify(message))
}

async function call(path: string, request?: RequestInit): Promise<{ body: string; headers: Headers }> {
  const response = await weir.fetch(path, request)
  const body = await response.text()
  if (!response.ok) throw new Error(`${path}: ${response.status} ${body}`)
  return { body, headers: response.headers }
}

/** Each ack renews the lease. If this fails, the lease expires and Weir sends another wake. */
async function work({ wake_id, generation, callback_url, callback_token, streams }: Wake): Promise<void> {
  // Any node takes the callback.
  const report = (progress: object) =>
    call(new URL(callback_url).pathname, {
      method: "POST",
      headers: { Authorization: `Bearer ${callback_token}` },
      body: JSON.stringify({ wake_id, generation, ...progress }),
    })
  // One response per stream is enough: whatever is left causes the next wake.
  for (const { path, acked_offset } of streams) {
    const name = decodeURIComponent(path)
    let offset = acked_offset
    try {
      const response = await call(`${weir.url(name)}?offset=${offset}`)
      for (const message of JSON.parse(response.body)) await handle(name, message)
      offset = response.headers.get("Stream-Next-Offset") ?? offset
    } catch (error) {
      console.error(`${name}: ${error}`)
      continue
    }
    await report({ acks: [{ stream: path, offset }] })
  }
  await report({ done: true })
}

const app = new Hono().post("/", bodyLimit({ maxSize: 1 << 20 }), async (c) => {
  const wake = await weir.verifyWebhook(c.req.raw, { subscription: SUBSCRIPTION })
  work(wake).catch(console.error)
  return c.body(null, 202)
})
app.onError((error) => {
  const isRefused = error instanceof WeirError && error.type === "invalid-webhook"
  return new Response(error.message, { status: isRefused ? error.status : 500 })
})

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3001) }, async ({ port }) => {
  const webhook = { url: `http://127.0.0.1:${port}/` }
  const body = JSON.stringify({ type: "webhook", pattern: "orders/*", pending_only: true, webhook })
  await call(`/v1/stream/__ds/subscriptions/${SUBSCRIPTION}`, { method: "PUT", body })
  console.log(`Waiting for orders on ${webhook.url}`)
})
