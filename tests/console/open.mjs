// The tests without authentication. They share a cluster and run in this order, with the failures last.
import { before, describe } from "node:test"
import "./support/browser.mjs"
import { startCluster } from "./support/cluster.mjs"

const ofStreams = ["streams", "messages", "offsets", "text", "search", "retention"]

before(() => startCluster())
for (const name of [...ofStreams, "subscriptions", "usability", "other_sites", "cluster"]) {
  describe(name, () => import(`./${name}.mjs`))
}
