// What a backend needs besides the official client: a token, failover between nodes, and signed links.
import { createHash, createHmac } from "node:crypto"
import { readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { Agent, fetch as pooledFetch, type RequestInit } from "undici"

const MAX_ATTEMPTS = 30
const TIMEOUT_MS = 5000
// A Kubernetes Service keeps sending new connections to a pod that is cut off, and each of them costs this much.
const CONNECT_TIMEOUT_MS = 1000

/** The origins of the nodes, or that of a load balancer, from the command line. */
export const nodes = process.argv.slice(2).map((node) => new URL(node).origin)
if (nodes.length === 0) nodes.push("http://127.0.0.1:4437")

const tokenFile = process.env.WEIR_TOKEN_FILE
const token = tokenFile && readFileSync(tokenFile, "utf8").trim()
const tokenName = token?.match(/^weir_([^_]+)_/)?.[1]
if (tokenFile && !tokenName) throw new Error(`${tokenFile} must contain a token from "weir token create"`)

export const headers: Record<string, string> = token ? { Authorization: `Bearer ${token}` } : {}

/** A node, and a pool of connections that gives up on it after 5 s of silence. */
function routeTo(node: number) {
  const timeouts = { connectTimeout: CONNECT_TIMEOUT_MS, headersTimeout: TIMEOUT_MS, bodyTimeout: TIMEOUT_MS }
  return { node, pool: new Agent(timeouts) }
}

let route = routeTo(0)

/**
 * A `fetch` that retries on the next node. Use it for appends only if they have producer headers or an expected offset.
 * A long-poll outlasts its timeout: for live reads, use SSE with `heartbeat=2`.
 */
export const failover: typeof fetch = async (url, request) => {
  const { pathname, search } = new URL(String(url))
  for (let attempt = 1; ; attempt++) {
    const { node, pool } = route
    let pauseMs = 100 * attempt
    try {
      const init = { ...(request as RequestInit), dispatcher: pool }
      const response = (await pooledFetch(nodes[node] + pathname + search, init)) as unknown as Response
      if (![429, 502, 503, 504].includes(response.status) || attempt === MAX_ATTEMPTS) return response
      pauseMs = 1000 * Number(response.headers.get("Retry-After")) || pauseMs
      await response.body?.cancel()
    } catch (error) {
      if (request?.signal?.aborted || attempt === MAX_ATTEMPTS) throw error
      console.warn(`${nodes[node]}: ${(error as Error).cause ?? error}`)
    }
    // A Kubernetes Service chooses a pod per connection, so the retry needs a new one.
    if (route.pool === pool) {
      route = routeTo((node + 1) % nodes.length)
      void pool.close()
    }
    await sleep(pauseMs)
  }
}

/** The official client's options for a percent-encoded path. Its own retries are off, as they stay on one node. */
export function options(path: string) {
  const backoffOptions = { initialDelay: 0, maxDelay: 0, multiplier: 1, maxRetries: 0 }
  return { url: `${nodes[0]}/v1/stream/${path}`, headers, fetch: failover, backoffOptions }
}

/** One URL per node that lets its bearer read the stream `name` for `seconds`. */
export function links(name: string, seconds: number): string[] {
  const urls = nodes.map((node) => `${node}/v1/stream/${name.split("/").map(encodeURIComponent).join("/")}`)
  if (!token) return urls
  const expiry = Math.floor(Date.now() / 1000) + seconds
  const key = createHash("sha256").update(token).digest()
  const signature = createHmac("sha256", key).update(`weir link\n${expiry}\n${name}`).digest("base64url")
  return urls.map((url) => `${url}?link=${tokenName}_${expiry}_${signature}`)
}
