// event-sourcing.md on a plain `weir dev`. The tests build on each other.
import assert from "node:assert/strict"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { before, test } from "node:test"
import { basePort, blocks, docs, home, run, start, until } from "./reader.mjs"
import { hookPort, isIdle, rowOf } from "./workers.mjs"

const [startAll, firstOrder, rebuild, showRebuilt, removeOld, startWebhook] = blocks("event-sourcing.md", "sh")
const [startServer, startWorker, startShipping] = startAll.split("\n")
const node = `http://127.0.0.1:${basePort}`
const apiPort = basePort + 20
const api = `http://127.0.0.1:${apiPort}`

let server, worker, shipping

const launch = (command, variables) => start(`${command} ${node}`, { LEASE_SECONDS: 2, ...variables })
const operator = (script) => run(script, { WEIR_URL: node })
const stored = async (name) => (await fetch(`${node}/v1/stream/${name}`)).json()
const query = async () => (await fetch(`${api}/orders`)).json()
const send = async (method, path, body) => (await fetch(`${api}/orders/${path}`, { method, body })).status
const addItem = async (id, cents) => assert.equal(await send("POST", `${id}/items`, JSON.stringify({ item: "tea", cents })), 204)

/** Runs a worker that is killed right after its nth change of the database, before it can tell Weir. */
async function crashAfter(changes) {
  const preload = `
    const { prototype } = require("node:sqlite").StatementSync
    const { run } = prototype
    let changes = 0
    prototype.run = function (...values) {
      run.apply(this, values)
      if (++changes === ${changes}) process.kill(process.pid, "SIGKILL")
    }`
  writeFileSync(join(home, "crash.cjs"), preload)
  let hasEnded = false
  launch(startWorker, { NODE_OPTIONS: "--require ./crash.cjs" }).ended.then(() => (hasEnded = true))
  await until(() => hasEnded)
}

before(async () => {
  await start(`weir dev --listen 127.0.0.1:${basePort} --admin-listen 127.0.0.1:0`).prints(/listening on/)
  server = launch(startServer, { PORT: apiPort })
  worker = launch(startWorker)
  shipping = launch(startShipping)
  await server.prints(/Orders on/)
})

test("the projection has as many lines as the guide says, and at most 20 with the one that runs it", () => {
  const lines = readFileSync(join(home, "orders/projection.ts"), "utf8").match(/^.+$/gm).length
  assert.ok(lines + 1 <= 20)
  assert.match(readFileSync(new URL("event-sourcing.md", docs), "utf8"), new RegExp(` has ${lines} lines`))
})

test("the guide's order reaches the projection", async () => {
  await run(firstOrder.replace("3000", apiPort))
  await until(() => rowOf("orders/7") === "paid 630")
  assert.deepEqual(await query(), JSON.parse(blocks("event-sourcing.md", "json")[0]))
})

test("concurrent commands store every item, and one payment", async () => {
  await Promise.all(Array.from({ length: 8 }, () => addItem(8, 100)))
  const statuses = await Promise.all(Array.from({ length: 8 }, () => send("POST", "8/payment")))
  assert.deepEqual(statuses.toSorted(), [204, ...Array(7).fill(409)])
  await until(() => rowOf("orders/8") === "paid 800")
})

test("the server refuses bad commands", async () => {
  assert.equal(await send("POST", "8/items", `{"item":"tea","cents":1}`), 409)
  assert.equal(await send("POST", "missing/payment"), 404)
  assert.equal(await send("POST", "a%2Fb/items", `{"item":"tea","cents":1}`), 404)
  for (const body of ["{", `{"item":"tea"}`, `{"item":"tea","cents":0.5}`]) assert.equal(await send("POST", "9/items", body), 400)
})

test("events that come again after a crash count once", async () => {
  worker.signal("SIGTERM")
  assert.deepEqual(await worker.ended, [0, null])
  for (const cents of [1, 20, 300]) await addItem(9, cents)
  await crashAfter(2)
  assert.equal(rowOf("orders/9"), "open 21")
  worker = launch(startWorker)
  await until(() => isIdle("totals-1"))
  assert.equal(rowOf("orders/9"), "open 321")
})

test("a delete clears the row, even one that is ahead of Weir's cursor", async () => {
  await worker.kill()
  for (const cents of [1, 20]) await addItem(10, cents)
  await crashAfter(2)
  assert.equal(rowOf("orders/10"), "open 21")
  for (const id of [9, 10]) assert.equal(await send("DELETE", id), 204)
  worker = launch(startWorker)
  await until(() => rowOf("orders/9") === "deleted 0" && rowOf("orders/10") === "deleted 0")
  assert.deepEqual((await query()).map(({ stream }) => stream), ["orders/7", "orders/8"])
})

test("each paid order is shipped once, even if the worker starts over", async () => {
  const shipments = [{ order: "orders/7" }, { order: "orders/8" }]
  await until(() => isIdle("shipping"))
  assert.deepEqual(await stored("shipments"), shipments)
  await shipping.kill()
  await operator("weir subscription delete shipping")
  launch(startShipping)
  await until(() => isIdle("shipping"))
  assert.deepEqual(await stored("shipments"), shipments)
})

test("a rebuilt projection replaces the old one", async () => {
  const old = await query()
  launch(rebuild)
  await until(() => isIdle("totals-2"))
  assert.match(await operator(showRebuilt), /idle/)
  await Promise.all([server.kill(), worker.kill()])
  await operator(removeOld)
  await launch(startServer, { PORT: apiPort, PROJECTION: "totals-2" }).prints(/Orders on/)
  assert.deepEqual(await query(), old)
})

test("behind a webhook, the projection gets old events, new ones and deletes", async () => {
  launch(startWebhook, { PORT: hookPort })
  await until(() => rowOf("orders/7", "totals-3") === "paid 630")
  await addItem(11, 5)
  await send("DELETE", 7)
  await until(() => rowOf("orders/11", "totals-3") === "open 5" && rowOf("orders/7", "totals-3") === "deleted 0")
})
