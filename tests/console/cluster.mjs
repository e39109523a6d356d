import assert from "node:assert/strict"
import { test } from "node:test"
import { announceFault } from "../kit/node/cluster.mjs"
import { eventually } from "../kit/node/waiting.mjs"
import {
  button,
  card,
  confirm,
  dialog,
  link,
  MARKUP,
  open,
  page,
  row,
  shows,
  showsMessages,
} from "./support/browser.mjs"
import { admin, append, create, nodes, subscribe } from "./support/cluster.mjs"

const groups = async () => (await admin("cluster/groups")).groups
const nodeRow = ({ id }) => row(`Node ${id}`, card("Nodes"))

test("the overview charts the traffic of the whole cluster", async () => {
  await create("traffic")
  await open("")
  // The console is that of another node.
  const url = `http://${nodes[1].client}/v1/stream/traffic`
  await eventually(async () => {
    await fetch(url, { method: "POST", body: "1", headers: { "Content-Type": "application/json" } })
    await (await fetch(url)).text()
    const legends = (await page.locator(".legend").allTextContents()).join()
    assert.match(legends, /Accepted [0.]*[1-9].*Catch-up [0.]*[1-9].*p50 \d.*Read p99 \d.*Journal [1-9]/)
  })
  const colouredPixels = (canvas) => {
    const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height)
    return data.filter((red, index) => index % 4 === 0 && data[index + 2] - red > 100 && data[index + 3] > 200).length
  }
  assert.ok((await card("Appends").locator("canvas").evaluate(colouredPixels)) > 0)
})

test("the charts have the last hour on opening, and say which node they lack", async (t) => {
  const whole = { appends: 7, nodes: 3 }
  const partial = { appends: 9, nodes: 2 }
  const sample = (step) => ({ at: 1_800_000_000 + step * 10, ...(step < 180 ? whole : partial), append_p50: null })
  const samples = Array.from({ length: 360 }, (_, step) => sample(step))
  const url = "**/v1/cluster/history*"
  await page.route(url, (route) => route.fulfill({ json: { interval_seconds: 10, missing_nodes: [3], samples } }))
  t.after(() => page.unroute(url))
  await open("policies")
  await open("")
  await shows(/The charts lack node 3.*Accepted 9\/s/)
  for (const title of ["Appends", "Reads", "Latency", "Disk, total"]) await shows("Only 2 of 3 nodes", card(title))
  // This chart has no lines, so only the shading is amber.
  const shadedHalves = (canvas) =>
    [0.3, 0.8].map((part) => {
      const { data } = canvas.getContext("2d").getImageData(canvas.width * part, 0, 1, canvas.height)
      return data.filter((red, index) => index % 4 === 0 && red - data[index + 2] > 100).length > canvas.height / 2
    })
  const canvas = card("Disk, total").locator("canvas")
  await eventually(async () => assert.deepEqual(await canvas.evaluate(shadedHalves), [false, true]))
  await card("Appends")
    .locator(".u-over")
    .hover({ position: { x: 5, y: 50 } })
  await shows(/Accepted 7\/s(?!.*Only)/, card("Appends"))
})

test("the overview shows a cold tier, its problem and the last backup", async (t) => {
  await admin("cluster/backup/complete", {})
  // These nodes have no bucket. tests/cluster/tier.rs checks what nodes with one report.
  const figures = { local_bytes: 2e6, tiered_bytes: 5e9, objects: 700, object_bytes: 6e9, requests_per_gib: 130 }
  const tier = { url: "s3://acme/tier", groups: 3, recalling_groups: 0, ...figures }
  const warnings = [`node 2 cannot use the cold tier: ${MARKUP}`]
  const json = { ...(await admin("cluster")), tier, warnings, tier_warnings: warnings }
  await page.route("**/v1/cluster", (route) => route.fulfill({ json }))
  t.after(() => page.unroute("**/v1/cluster"))
  await open("")
  await shows("Local, per replica 2 MB Tiered 5 GB In 700 objects 6 GB Requests per GiB 130")
  await shows("The cluster is serving, but the cold tier has a problem")
  await shows(/Last backup \d+ s ago/)
  await shows("Cold tier s3://acme/tier")

  tier.groups = 2
  json.nodes = json.nodes.map((node, index) => ({ ...node, answers: index > 0 }))
  json.refused = [{ node: 2, client: "ada", reason: "max_requests", requests: 5 }]
  await page.reload()
  await shows(/Cold tier Only 2 of 3 groups.*Requests per GiB 130 Only 2 of 3 nodes/)
  await shows("Only 2 of 3 nodes", card("Refused clients"))
})

test("the overview and the groups have their streams and bytes, if the node reports them", async (t) => {
  await open("")
  await eventually(async () => {
    const { streams } = await admin("usage")
    assert.match(await page.locator(".facts-tiles").first().innerText(), new RegExp(`^Streams\\s+${streams}\\s`))
  })

  const sized = (await groups()).map((group) => ({ ...group, streams: 1000 * group.id, bytes: 2e6 * group.id }))
  await page.route("**/v1/cluster/groups", (route) => route.fulfill({ json: { groups: sized } }))
  t.after(() => page.unroute("**/v1/cluster/groups"))
  await open("cluster")
  await shows("4 MB 2,000 streams", row("Group 2"))
  await open("")
  await shows("Streams 6,000 Size of the streams 12 MB")
  Object.assign(sized[1], { streams: undefined, bytes: undefined })
  await open("cluster")
  await shows("Available –", row("Group 2"))
  await open("")
  await shows("Streams – Size of the streams –")
})

test("the cluster page transfers a group and decommissions a node", async () => {
  await open("cluster")
  await shows("zone-a zone-b zone-c", card("Groups"))
  await shows(/^(?!.*one more failure)/, card("Groups"))
  const [before] = await groups()
  const { id } = nodes.find(({ id }) => id !== before.leader_node)
  await page.getByTitle(`Transfer group 1 to node ${id}`).click()
  const [request] = await Promise.all([page.waitForRequest("**/groups/1/transfer"), confirm("Transfer")])
  assert.deepEqual(request.postDataJSON(), { node: id })
  // A replica that lacks entries may lose the election, but the term stays raised.
  await eventually(async () => assert.ok((await groups())[0].term > before.term))

  await button("Decommission", nodeRow(nodes[2])).click()
  await shows("No other node can take its replicas", dialog)
  await confirm("Decommission")
  await shows("Draining", nodeRow(nodes[2]))
  await button("Activate").click()
  await confirm("Activate")
  await shows("Active", nodeRow(nodes[2]))
})

test("the cluster page cordons a node, and undoes it", async () => {
  await open("cluster")
  await button("Cordon", nodeRow(nodes[2])).click()
  await confirm("Cordon")
  await shows(/Cordoned.* 0 of 3/, nodeRow(nodes[2]))
  await button("Uncordon").click()
  await confirm("Uncordon")
  await eventually(async () => assert.deepEqual((await admin("cluster")).cordoned_nodes, []))
})

// Real damage and moves are over too soon to be seen reliably, so they are added to real responses.
test("damage, sickness, lag and moves are shown", async (t) => {
  const [cluster, [group]] = [await admin("cluster"), await groups()]
  cluster.problems = [
    { node: 2, group: 1, kind: "damaged", file: "1.redb", stream: MARKUP, cause: "bad checksum", repair_error: null },
  ]
  cluster.node_health = [{ node: 3, status: "impaired", cause: "disk-slow", detail: "its disk is slow" }]
  Object.assign(group, { leader_node: 1, move: { from_node: 2, to_node: 3 } })
  Object.assign(
    group.replicas.find(({ node }) => node === 3),
    { answers: true, lag: 1234 },
  )
  await page.route("**/v1/cluster", (route) => route.fulfill({ json: cluster }))
  await page.route("**/v1/cluster/groups", (route) => route.fulfill({ json: { groups: [group] } }))
  t.after(() => page.unrouteAll({ behavior: "wait" }))
  await open("")
  await shows(`group 1 on node 2 is damaged Bad checksum. Stream: ${MARKUP}. File: 1.redb. Weir repairs it`)
  await open("cluster")
  await shows(/Impaired.*ts disk is slow/, nodeRow({ id: 3 }))
  for (const text of ["Damaged", "Joining · 1,234 behind", "Moving from node 2 to node 3"])
    await shows(text, row("Group 1"))
})

test("the console works through a killed leader, a lost quorum and a restart of its node", async () => {
  const [own, leader, third] = nodes
  const name = "failover/log"
  const produce = (seq) =>
    eventually(() => append(name, String(seq), { "Producer-Id": "test", "Producer-Epoch": 0, "Producer-Seq": seq }))
  await create(name)
  await create("failover/wakes")
  await subscribe("failover", { type: "pull-wake", pattern: "quiet/*", wake_stream: "failover/wakes" })
  await produce(0)
  await open("stream", { name })
  await showsMessages([0])
  await eventually(async () => {
    const others = (await groups()).filter(({ leader_node }) => leader_node !== leader.id)
    await Promise.all(others.map(({ id }) => admin(`cluster/groups/${id}/transfer`, { node: leader.id })))
    assert.deepEqual(others, [])
  })

  announceFault()
  await leader.kill()
  await produce(1)
  await showsMessages([0, 1])
  await open("")
  await shows(new RegExp(`serving, but node ${leader.id} does not respond.*Start it`))
  await shows("One more failure stops 3 of 3 groups They have only 2 of 3 replicas.")
  await shows("Only 2 of 3 nodes", card("Disk, total"))
  await open("cluster")
  await shows("Unreachable", nodeRow(leader))
  await shows(/Down.*Available 2 of 3 replicas: one more failure stops it/, row("Group 1"))
  await shows("2 of 3 replicas: one more failure stops it", row("Meta"))

  await third.kill()
  await page.reload()
  await shows("Waiting Down Down No leader", row("Group 1"))
  await open("")
  await shows("The cluster is unhealthy: 3 of 3 groups have no leader.")
  await open("subscriptions")
  await shows(/No quorum responded.*failover/)
  await open("streams", { prefix: "failover/" })
  await shows(/No quorum responded.*log/)
  await link("log").click()
  await showsMessages([0, 1])

  await own.kill()
  await shows(/No response from.*Showing the last known state/)
  for (const node of nodes) node.start()
  await produce(2)
  await showsMessages([0, 1, 2])
  await open("")
  await shows("The cluster is healthy: all 3 nodes respond")
})

test("the cluster page splits a group", async () => {
  await eventually(async () => assert.ok((await admin("cluster")).settled))
  await open("cluster")
  await page.getByTitle("Split group 2").click()
  await confirm("Split")
  await eventually(async () => assert.equal((await groups())[3]?.parent, 2))
  await shows(/Available.* 68[23] Split/, row("Group 4"))
})
