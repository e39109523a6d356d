// Keeps track of the nodes that bulk requests reach. A proxy may do anything with them.
import { bulkCall, encodeItem, Template } from "./bulk.ts"
import type { Connection, Target } from "./connection.ts"
import { Progress } from "./repeat.ts"

const MIN_PROBE_PAUSE_MS = 100
const MAX_PROBE_PAUSE_MS = 30_000

/**
 * The bulk route of one node. A failure does not tell a missing route from an outage, so a route that works becomes `unproven`
 * after one, and `missing` after the next. It is then probed whenever single requests succeed, at growing intervals. So the
 * fallback ends with an outage, however long that was, and no message waits for a probe.
 */
export class Route {
  state: "working" | "unproven" | "missing" = "unproven"
  #probeAt = 0
  #probePauseMs = MIN_PROBE_PAUSE_MS

  confirm(): void {
    this.state = "working"
    this.#probePauseMs = MIN_PROBE_PAUSE_MS
  }

  /** Sends a bulk request that changes nothing, if one is due. */
  async probe(connection: Connection, { node, credential }: Target, stream: string): Promise<void> {
    const now = performance.now()
    if (this.state !== "missing" || now < this.#probeAt) return
    this.#probeAt = now + this.#probePauseMs
    this.#probePauseMs = Math.min(2 * this.#probePauseMs, MAX_PROBE_PAUSE_MS)
    const item = encodeItem({ template: new Template("HEAD", stream, {}) })
    const call = bulkCall([item], () => (this.state = "unproven"), () => {})
    // Single requests report whatever is wrong.
    await connection.attempt(connection.target(node, credential), call, new Progress()).catch(() => {})
  }
}

export class Routes {
  readonly #byNode = new Map<string, Route>()

  of(node: string): Route {
    const route = this.#byNode.get(node) ?? new Route()
    this.#byNode.set(node, route)
    return route
  }
}
