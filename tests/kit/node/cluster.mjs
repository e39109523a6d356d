// Nodes of Weir.
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { Process } from "./process.mjs"

const address = (port) => `127.0.0.1:${port}`

/** `weir serve`. `peer`, `client` and `admin` are its addresses. */
class Node extends Process {
  constructor(weir, home, ports, flags) {
    const [peer, client, admin] = [ports.peer, ports.client, ports.admin].map(address)
    super([weir, "serve", `--listen=${client}`, `--admin-listen=${admin}`, `--peer-listen=${peer}`, ...flags], { cwd: home })
    Object.assign(this, { peer, client, admin })
  }

  /** Waits until the node prints its addresses. The nodes of a new cluster wait for each other before they do. */
  serves() {
    return this.prints(/listening on/)
  }
}

/** The nodes of a cluster, not yet started. They run in `home`, and `ports` has `{ peer, client, admin }` for each. */
export function clusterOf(weir, home, ports, flags) {
  const peers = ports.map(({ peer }) => address(peer))
  return ports.map((own, index) => new Node(weir, home, own, [`--data-dir=node-${index}`, `--nodes=${peers}`, ...flags]))
}

/** Signals a node that `weir dev` has started, and finds it by its data directory. */
export function signalNode(dataDir, name) {
  process.kill(Number(readFileSync(join(dataDir, "LOCK"), "utf8")), name)
}

/** Tells the Rust test that runs this script to expect the alarms of a fault in the logs that follow. */
export function announceFault() {
  console.error("test: injecting a fault")
}
