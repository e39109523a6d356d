// Workers of subscriptions, as an application would write them: runners that tail a wake stream, and a webhook receiver.
import { createPublicKey, verify } from "node:crypto"
import { createServer } from "node:http"
import { stream } from "@durable-streams/client"
import { listen } from "../kit/node/ports.mjs"

/** Calls the control plane; returns the HTTP status as `code`, and what the server says. */
export async function control(server, method, path, body, token) {
  const headers = { "content-type": "application/json", ...(token && { authorization: `Bearer ${token}` }) }
  const request = { method, headers, body: body && JSON.stringify(body) }
  const response = await fetch(`${server}/v1/stream/__ds/${path}`, request)
  const text = await response.text()
  return { code: response.status, ...(text && JSON.parse(text)) }
}

/** Reads what is new in the streams of a wake, does it, and returns how far it got. */
export async function work(server, streams, handle) {
  const acks = []
  for (const { path, acked_offset: offset } of streams.filter((one) => one.has_pending)) {
    const session = await stream({ url: `${server}/v1/stream/${path}`, offset, live: false })
    for (const job of await session.json()) await handle(path, job)
    acks.push({ stream: path, offset: session.offset })
  }
  return acks
}

/**
 * Tails a wake stream and does the work of each subscription that it can claim. It forgets wakes that it misses, because
 * the server announces them again.
 */
export class Runner {
  refused = []
  #end = new AbortController()
  #heartbeats = new Set()

  constructor(server, name, wakeStream, handle) {
    Object.assign(this, { server, name, handle, wakeUrl: `${server}/v1/stream/${wakeStream}` })
  }

  async start() {
    const session = await stream({ url: this.wakeUrl, offset: "-1", live: "long-poll", signal: this.#end.signal })
    session.closed.catch(() => {})
    session.subscribeJson(async ({ items }) => {
      for (const wake of items) void this.#attend(wake.subscription_id)
    })
    return this
  }

  /** Stops without telling the server, as a crashed process does. Work in progress goes on, as after a long pause. */
  die() {
    this.#end.abort()
    this.#heartbeats.forEach(clearInterval)
  }

  async #attend(id) {
    const url = `subscriptions/${encodeURIComponent(id)}`
    try {
      const claim = await control(this.server, "POST", `${url}/claim`, { worker: this.name })
      if (this.#end.signal.aborted) return
      if (claim.code !== 200) return this.#note(claim)
      const { wake_id, generation, token } = claim
      const acknowledge = (more) => control(this.server, "POST", `${url}/ack`, { wake_id, generation, ...more }, token)
      let beat
      const heartbeat = setInterval(() => {
        beat = acknowledge().then(
          (answer) => this.#note(answer),
          () => {}
        )
      }, claim.lease_ttl_ms / 4)
      this.#heartbeats.add(heartbeat)
      const acks = await work(this.server, claim.streams, this.handle).finally(() => {
        clearInterval(heartbeat)
        this.#heartbeats.delete(heartbeat)
      })
      // A heartbeat that overtakes the end would be refused.
      await beat
      this.#note(await acknowledge({ acks, done: true }))
    } catch (error) {
      // The server is away.
      if (!(error instanceof TypeError)) throw error
    }
  }

  #note({ code, error }) {
    if (code !== 200 && !["ALREADY_CLAIMED", "NO_PENDING_WORK"].includes(error.code)) this.refused.push(error.code)
  }
}

/** Whether a webhook is from the server that publishes these keys, and not older than five minutes. */
export function isGenuine(header, body, { keys }) {
  const { t, kid, ed25519 } = Object.fromEntries(header.split(",").map((part) => part.split(/=(.*)/s)))
  const key = keys.find((one) => one.kid === kid)
  if (!key || Math.abs(Date.now() / 1000 - Number(t)) > 300) return false
  const signed = Buffer.concat([Buffer.from(`${t}.`), body])
  return verify(null, signed, createPublicKey({ key, format: "jwk" }), Buffer.from(ed25519, "base64url"))
}

/** Receives webhooks. `answer(wake, request)` returns the status and the body of the response. */
export async function receiver(answer) {
  const server = createServer(async (request, response) => {
    const body = Buffer.concat(await request.toArray())
    const [status, reply] = await answer(JSON.parse(body), { body, signature: request.headers["webhook-signature"] })
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(reply))
  })
  const port = await listen(server)
  return `http://127.0.0.1:${port}/wakes`
}
