// Three nodes in three zones, and requests to them from outside the browser.
import assert from "node:assert/strict"
import { writeFileSync } from "node:fs"
import { createServer } from "node:http"
import { join } from "node:path"
import { clusterOf } from "../../kit/node/cluster.mjs"
import { listen } from "../../kit/node/ports.mjs"
import { scratch } from "../../kit/node/process.mjs"
import { eventually, TIMEOUT_MS } from "../../kit/node/waiting.mjs"
import { args } from "./options.mjs"

const root = scratch("weir-console-")
const ports = args.ports.split(",")
const credentials = {}

/** The browser and the requests below use the first. */
export const nodes = clusterOf(
  args.weir,
  root,
  [0, 3, 6].map((first) => ({ peer: ports[first], client: ports[first + 1], admin: ports[first + 2] })),
  ["--groups=3", "--webhook-networks=loopback", "--stream-roots=teams/*", "--log-filter=error"],
)
for (const [index, zone] of ["zone-a", "zone-b", "zone-c"].entries()) nodes[index].zone = zone

/** With the operator's token, authentication is on. */
export async function startCluster(operatorToken) {
  const flags = []
  if (operatorToken) {
    writeFileSync(join(root, "token"), operatorToken, { mode: 0o600 })
    flags.push("--auth=on", `--auth-token-file=${join(root, "token")}`)
    credentials.Authorization = `Bearer ${operatorToken}`
  }
  for (const node of nodes) {
    node.command.push(`--zone=${node.zone}`, ...flags)
    node.start()
  }
  await eventually(async () => {
    const cluster = await admin("cluster")
    assert.ok(cluster.settled && cluster.wanted_replicas === 3, JSON.stringify(cluster))
    for (const node of nodes) node.id = cluster.nodes.find(({ zone }) => zone === node.zone).id
  })
}

const request = (url, method, body, headers) =>
  fetch(url, {
    method,
    body,
    headers: { "Content-Type": "application/json", ...credentials, ...headers },
    signal: AbortSignal.timeout(TIMEOUT_MS),
  })

async function succeeded(pending) {
  const response = await pending
  if (!response.ok) assert.fail(`${response.url}: ${response.status} ${await response.text()}`)
  return response
}

/** A GET to the admin API or, with a body, a POST. */
export async function admin(path, body) {
  return (
    await succeeded(request(`http://${nodes[0].admin}/v1/${path}`, body ? "POST" : "GET", JSON.stringify(body)))
  ).json()
}

export const encoded = (name) => name.split("/").map(encodeURIComponent).join("/")
const streamUrl = (name) => `http://${nodes[0].client}/v1/stream/${encoded(name)}`

export const head = (name) => request(streamUrl(name), "HEAD")
/** A stream accepts its tail's tag at every earlier position. */
export const offsetAt = async (name, position) =>
  (await head(name)).headers.get("Stream-Next-Offset").replace(/\d+$/, String(position).padStart(16, "0"))
export const create = (name, body, headers) => succeeded(request(streamUrl(name), "PUT", body, headers))
export const append = (name, body, headers) => succeeded(request(streamUrl(name), "POST", body, headers))
export const remove = (name) => succeeded(request(streamUrl(name), "DELETE"))
export const read = async (name, encoding) =>
  Buffer.from(await (await succeeded(request(streamUrl(name)))).arrayBuffer()).toString(encoding)
export const subscribe = (id, settings, root = "") =>
  create(`${root}__ds/subscriptions/${id}`, JSON.stringify(settings))
export const claim = (id, worker) => append(`__ds/subscriptions/${id}/claim`, JSON.stringify({ worker }))

/** Serves `respond` on a loopback port until the test ends, and returns the port. */
export function serve(t, respond) {
  const server = createServer(respond)
  t.after(() => server.close().closeAllConnections())
  return listen(server)
}
