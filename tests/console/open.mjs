// The tests without authentication. They share a cluster and run in this order, with the failures last.
import { before, describe } from "node:test"
import "./support/browser.mjs"
import { startCluster } from "./support/cluster.mjs"

before(() => startCluster())
for (const name of ["streams", "messages", "retention", "subscriptions", "usability", "other_sites", "cluster"]) {
  describe(name, () => import(`./${name}.mjs`))
}
