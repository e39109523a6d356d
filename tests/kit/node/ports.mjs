// Finds loopback ports that no other test uses.
import { randomInt } from "node:crypto"
import { once } from "node:events"
import { createServer } from "node:net"

// Blocks of ports above those of the other kits, and below those that the system chooses.
const FIRST_PORT = 32_100
const BLOCKS = 20
const BLOCK_PORTS = 30

/** Lets a server listen, by default on a port that the system chooses. Returns the port. The server keeps no script running. */
export async function listen(server, port = 0) {
  await once(server.listen(port, "127.0.0.1"), "listening")
  server.unref()
  return server.address().port
}

/** A port whose neighbours, from -1 to 27, the kit gives to no other process. Listening on the block's first port claims them. */
export async function freeBasePort() {
  for (let attempt = 0; attempt < 100; attempt++) {
    try {
      return (await listen(createServer(), FIRST_PORT + randomInt(BLOCKS) * BLOCK_PORTS)) + 2
    } catch (error) {
      if (error.code !== "EADDRINUSE") throw error
    }
  }
  throw new Error("no ports are free")
}

/** A node's ports in the layout of `weir dev --base-port` and of the manual. The first node has the index 0. */
export function devPorts(basePort, index) {
  const client = basePort + 10 * index
  return { peer: client - 1, client, admin: client + 2 }
}
