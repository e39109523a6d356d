// What a backend needs besides the official client: a token, failover between nodes, and signed links.
import { createHash, createHmac } from "node:crypto"
import { readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"

const MAX_ATTEMPTS = 30
const ATTEMPT_TIMEOUT_MS = 20_000

/** The origins of the nodes, or that of a load balancer, from the command line. */
export const nodes = process.argv.slice(2).map((node) => new URL(node).origin)
if (nodes.length === 0) nodes.push("http://127.0.0.1:4437")

const tokenFile = process.env.WEIR_TOKEN_FILE
const token = tokenFile && readFileSync(tokenFile, "utf8").trim()
const tokenName = token?.match(/^weir_([^_]+)_/)?.[1]
if (tokenFile && !tokenName) throw new Error(`${tokenFile} must contain a token from "weir token create"`)

export const headers: Record<string, string> = token ? { Authorization: `Bearer ${token}` } : {}

let current = 0

/** A `fetch` that retries on the next node. Use it for appends only if they have producer headers. */
export const failover: typeof fetch = async (url, request) => {
  const { pathname, search } = new URL(String(url))
  for (let attempt = 1; ; attempt++) {
    const node = current
    const timeout = AbortSignal.timeout(ATTEMPT_TIMEOUT_MS)
    const signal = request?.signal ? AbortSignal.any([request.signal, timeout]) : timeout
    let pauseMs = 100 * attempt
    try {
      const response = await fetch(nodes[node] + pathname + search, { ...request, signal })
      if (![429, 502, 503, 504].includes(response.status) || attempt === MAX_ATTEMPTS) return response
      pauseMs = 1000 * Number(response.headers.get("Retry-After")) || pauseMs
      await response.body?.cancel()
    } catch (error) {
      if (request?.signal?.aborted || attempt === MAX_ATTEMPTS) throw error
      console.warn(`${nodes[node]}: ${(error as Error).cause ?? error}`)
    }
    current = (node + 1) % nodes.length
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
