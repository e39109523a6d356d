// A proxy that drops, delays, buffers and cuts requests and responses. As a program, it prints the URL of one for each node.
import { createServer, request as forward } from "node:http"
import { buffer } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { listen } from "../kit/node/ports.mjs"

export const FAULTS = ["drop request", "cut request", "late request", "drop response", "cut response", "silence", "slow", "buffer", "502", "503"]

export const isBulk = ({ url }) => url.endsWith("/v1/bulk")

/** The Park–Miller generator. */
export function seeded(seed) {
  let state = (seed % 2147483646) + 1
  return () => (state = (state * 48271) % 2147483647) / 2147483647
}

/** Two in five requests meet a fault. So does every live read, whose fault comes after some of its bytes. */
export function randomFaults(random) {
  const pick = (all) => all[Math.floor(random() * all.length)]
  return ({ url }) => {
    if (random() < 0.4) return pick(FAULTS)
    return url.includes("live=sse") ? pick(["cut response", "cut response", "cut response", "silence"]) : undefined
  }
}

/** `choose` gets each request and its body, and returns its fault, if any. */
export async function startProxy(node, choose, random = seeded(Number(process.env.SEED))) {
  const proxy = { counts: {} }
  const server = createServer(async (request, response) => {
    const body = await buffer(request).catch(() => undefined)
    if (!body) return
    const fault = choose(request, body)
    proxy.counts[fault] = (proxy.counts[fault] ?? 0) + 1
    if (fault === "503") return response.writeHead(503).end("no upstream")
    if (fault === "413") return response.writeHead(413).end("too large")
    if (["drop request", "cut request", "late request"].includes(fault)) response.destroy()
    if (fault === "drop request") return
    // It arrives after its repetition, and perhaps after later requests.
    if (fault === "late request") await sleep(random() * 300)
    if (fault === "slow") await sleep(random() * 100)
    const upstream = forward(node + request.url, { method: request.method, headers: request.headers, agent: false })
    upstream.on("error", () => response.destroy())
    if (fault === "cut request") return upstream.write(body.subarray(0, body.length / 2), () => upstream.destroy())
    upstream.on("response", (answer) => relay(answer, response, fault, random)).end(body)
  })
  const port = await listen(server)
  server.on("connection", (socket) => socket.unref())
  proxy.url = `http://127.0.0.1:${port}`
  return proxy
}

function relay(answer, response, fault, random) {
  answer.on("error", () => response.destroy())
  response.on("close", () => answer.destroy())
  if (response.destroyed || fault === "drop response") return answer.destroy(), response.destroy()
  if (fault === "502") return response.writeHead(502).end("<html>Bad Gateway</html>")
  const isCut = fault === "cut response" || fault === "silence"
  const breakOff = () => fault === "cut response" && response.destroy()
  const isLive = answer.headers["content-type"] === "text/event-stream"
  const isStreamed = "transfer-encoding" in answer.headers
  const length = isLive ? 3000 : Number(answer.headers["content-length"] ?? (isStreamed ? 500 : 0))
  if (isCut && (length === 0 || answer.req.method === "HEAD")) return breakOff()
  // A live read may pass a large message, or it would never get beyond one.
  let left = isCut ? Math.floor(random() * length * (isLive && random() < 0.3 ? 1000 : 1)) : Infinity
  delete answer.headers.connection
  if (fault === "buffer" && !isLive) {
    return buffer(answer).then((whole) => response.writeHead(answer.statusCode, answer.headers).end(whole), () => response.destroy())
  }
  response.writeHead(answer.statusCode, answer.headers).flushHeaders()
  answer.on("data", (bytes) => {
    if (left < 0) return
    response.write(bytes.subarray(0, left), bytes.length > left ? breakOff : undefined)
    left -= bytes.length
  })
  answer.on("end", () => left >= 0 && response.end())
}

if (import.meta.main) {
  const random = seeded(Number(process.env.SEED))
  const proxies = await Promise.all(process.env.NODES.split(" ").map((node) => startProxy(node, randomFaults(random), random)))
  console.log(proxies.map(({ url }) => url).join(" "))
  process.stdin.resume()
}
