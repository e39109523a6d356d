// Three nodes in three zones, and requests to them from outside the browser.
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { createServer } from "node:http"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { args, eventually, TIMEOUT_MS } from "./options.mjs"

const root = mkdtempSync(join(tmpdir(), "weir-console-"))
const addresses = args.ports.split(",").map((port) => `127.0.0.1:${port}`)
const flags = ["--groups=3", "--webhook-networks=loopback", "--stream-roots=teams/*", "--log-filter=error"]
const credentials = {}

class Node {
  constructor(zone) {
    const [peer, client, admin] = addresses.splice(0, 3)
    Object.assign(this, { zone, peer, client, admin })
  }

  start() {
    const own = [
      `--listen=${this.client}`,
      `--admin-listen=${this.admin}`,
      `--peer-listen=${this.peer}`,
      `--nodes=${nodes.map(({ peer }) => peer)}`,
      `--zone=${this.zone}`,
      `--data-dir=${join(root, this.zone)}`,
    ]
    this.process = spawn(args.weir, ["serve", ...own, ...flags], { env: {}, stdio: ["ignore", "ignore", "inherit"] })
    this.process.unref()
  }

  async kill() {
    // See tests/harness/program.rs.
    console.error("test: injecting a fault")
    this.process.ref()
    this.process.kill("SIGKILL")
    await once(this.process, "exit")
  }
}

/** The browser and the requests below use the first. */
export const nodes = ["zone-a", "zone-b", "zone-c"].map((zone) => new Node(zone))

/** With the operator's token, authentication is on. */
export async function startCluster(operatorToken) {
  if (operatorToken) {
    writeFileSync(join(root, "token"), operatorToken, { mode: 0o600 })
    flags.push("--auth=on", `--auth-token-file=${join(root, "token")}`)
    credentials.Authorization = `Bearer ${operatorToken}`
  }
  for (const node of nodes) node.start()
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
export const create = (name, body, headers) => succeeded(request(streamUrl(name), "PUT", body, headers))
export const append = (name, body, headers) => succeeded(request(streamUrl(name), "POST", body, headers))
export const remove = (name) => succeeded(request(streamUrl(name), "DELETE"))
export const read = async (name, encoding) =>
  Buffer.from(await (await succeeded(request(streamUrl(name)))).arrayBuffer()).toString(encoding)
export const subscribe = (id, settings, root = "") =>
  create(`${root}__ds/subscriptions/${id}`, JSON.stringify(settings))
export const claim = (id, worker) => append(`__ds/subscriptions/${id}/claim`, JSON.stringify({ worker }))

/** Serves `respond` on a loopback port until the test ends, and returns the port. */
export async function serve(t, respond) {
  const server = createServer(respond).listen(0, "127.0.0.1")
  t.after(() => server.close().closeAllConnections())
  await once(server, "listening")
  return server.address().port
}

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1))
process.on("exit", () => {
  for (const node of nodes) node.process?.kill("SIGKILL")
  rmSync(root, { recursive: true, force: true, maxRetries: 10 })
})
