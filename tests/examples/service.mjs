// A stand-in for a Kubernetes Service: it chooses a pod for each connection, and keeps that choice.
import { connect, createServer } from "node:net"
import { listen } from "../kit/node/ports.mjs"

// As Weir's own.
const UNAVAILABLE = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"

/** Forwards connections from `port` to `target`. The first `unavailable` ones reach a pod without a majority instead. */
export async function startService(port, target, { unavailable = 0 } = {}) {
  /** The connections to `target`, each with its last request. */
  const open = new Map()
  let onRequest
  const server = createServer((client) => {
    client.unref().on("error", () => {})
    if (unavailable-- > 0) return client.on("data", (bytes) => bytes.includes(" HTTP/1.1\r\n") && client.write(UNAVAILABLE))
    const upstream = connect(target, "127.0.0.1").unref()
    upstream.on("error", () => client.destroy())
    client.pipe(upstream).pipe(client)
    client.on("data", (bytes) => {
      open.set(upstream, String(bytes))
      onRequest?.(bytes)
    })
    client.on("close", () => {
      open.delete(upstream)
      upstream.destroy()
    })
  })
  await listen(server, port)
  function silence() {
    for (const [upstream, request] of open) {
      // A browser would try its spare connections in turn, which only adds a timeout for each.
      if (request.includes("\r\nOrigin: ") && !request.includes("live=sse")) upstream.end()
      else upstream.unpipe().resume()
    }
  }
  return {
    url: `http://127.0.0.1:${port}`,
    /**
     * Silences the open connections when the next request with this text passes, so that this one surely gets no response. They
     * still deliver requests, so a retry repeats what is already stored.
     */
    cutOffAt(text) {
      const { promise, resolve } = Promise.withResolvers()
      onRequest = (bytes) => {
        if (!bytes.includes(text)) return
        onRequest = undefined
        silence()
        resolve()
      }
      return promise
    },
  }
}
