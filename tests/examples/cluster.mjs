// The examples on the three nodes of "Getting started". The tests build on each other.
import assert from "node:assert/strict"
import { writeFileSync } from "node:fs"
import { createServer } from "node:http"
import { join } from "node:path"
import { text } from "node:stream/consumers"
import { before, test } from "node:test"
import { announceFault } from "../kit/node/cluster.mjs"
import { listen } from "../kit/node/ports.mjs"
import { startModel } from "./model.mjs"
import { ask, basePort, blocks, home, openChat, replyGrows, run, shows, start, until } from "./reader.mjs"

const [, startNodes, , , , killNode] = blocks("getting-started.md", "sh")
const startChat = blocks("application.md", "sh").at(-1)
const [, firstOrder, createTokens] = blocks("examples/README.md", "sh")
const nodes = [0, 10, 20].map((step) => `https://127.0.0.1:${basePort + step}`)
const trust = { WEIR_CA: "certs/ca.crt", NODE_EXTRA_CA_CERTS: "certs/ca.crt" }
const hookPort = basePort + 25

/** Runs commands on the third node, which is never killed. */
const operator = (script) =>
  run(script, {
    ...trust,
    WEIR_URL: nodes[2],
    WEIR_ADMIN_URL: `https://127.0.0.1:${basePort + 22}`,
    WEIR_TOKEN_FILE: "operator.token",
  })

const webhookWorker = (variables) =>
  start(`npm run webhook-worker ${nodes.join(" ")}`, {
    ...trust,
    WEIR_TOKEN_FILE: "audit.token",
    PORT: hookPort,
    ...variables,
  })
const pullWorker = () =>
  start(`"$PYTHON" pull_worker.py ${nodes.join(" ")}`, {
    ...trust,
    WEIR_TOKEN_FILE: "billing.token",
  })

let model, workers, page, signed

const workersPrint = (pattern) => Promise.all(workers.map((worker) => worker.prints(pattern)))
const post = async (signature, body) =>
  (await fetch(`http://127.0.0.1:${hookPort}`, { method: "POST", headers: { "Webhook-Signature": signature }, body }))
    .status

async function acknowledged() {
  for (const id of ["audit", "billing"]) {
    await until(async () => {
      const { condition, streams } = JSON.parse(await operator(`weir subscription show ${id} --json`))
      return condition === "idle" && streams.every((stream) => stream.acked_offset === stream.tail_offset)
    })
  }
}

before(async () => {
  model = await startModel()
  await start(`${startNodes} --base-port ${basePort} --auth-jwt-leeway 0s`).prints(`weir: listening on ${nodes[2]}`)
  await operator(createTokens)
  workers = [webhookWorker(), pullWorker()]
  page = await openChat(start(startChat, { PORT: 0, ...model.variables }))
  await workersPrint(/Waiting for orders/)
})

test("the workers handle and acknowledge orders", async () => {
  await operator(firstOrder)
  await operator(firstOrder.replaceAll("orders/7", "'orders/café 100%'"))
  await workersPrint(/^orders\/7 {"item": ?"tea"}$/m)
  await workersPrint(/^orders\/café 100% {"item": ?"tea"}$/m)
  await acknowledged()
})

test("the webhook worker refuses unsigned, altered and foreign wakes", async () => {
  const receiver = createServer(async (request, response) => {
    signed = { signature: request.headers["webhook-signature"], body: await text(request) }
    response.setHeader("Connection", "close").end(`{"done":true}`)
  })
  const port = await listen(receiver)
  const url = `http://127.0.0.1:${port}`
  await operator(`weir subscription create other --pattern 'other/*' --webhook ${url}`)
  await operator(firstOrder.replaceAll("orders/", "other/"))
  const { signature, body } = await until(() => signed)

  assert.equal(await post(signature, body), 403)
  assert.equal(await post(signature, body.replace(`"other"`, `"audit"`)), 401)
  assert.equal(await post(signature.replace("kid=", "kid=x"), body), 401)
  assert.equal(await post("", body), 401)
})

test("the webhook worker refuses a signature after five minutes", async () => {
  await workers[0].kill()
  writeFileSync(join(home, "later.cjs"), "const now = Date.now; Date.now = () => now() + 301_000")
  workers[0] = webhookWorker({ NODE_OPTIONS: "--require ./later.cjs" })
  await workersPrint(/Waiting for orders/)
  assert.equal(await post(signed.signature, signed.body), 401)
})

test("restarted workers get exactly what they missed", async () => {
  await Promise.all(workers.map((worker) => worker.kill()))
  await operator("weir stream append orders/7 2")
  workers = [webhookWorker(), pullWorker()]
  await workersPrint(/^orders\/7 2$/m)
  await acknowledged()
  for (const { output } of workers) assert.deepEqual(output.match(/^orders.*/gm), ["orders/7 2"])
})

test("a reply survives a reload and a killed node", async () => {
  await ask(page, "count")
  await replyGrows(page)
  await page.reload()
  await replyGrows(page)
  announceFault()
  const moved = page.waitForResponse((response) => response.url().includes("/replies/") && !response.url().startsWith(nodes[0]))
  await Promise.all([moved, run(killNode)])
  await replyGrows(page)
  await shows(page, ["count", model.finish()])
})

test("the chat's tokens travel in bulk requests", async () => {
  async function countRequests() {
    const urls = [12, 22].map((step) => `https://127.0.0.1:${basePort + step}/metrics`)
    const metrics = await run(`curl -fsS --cacert certs/ca.crt -H "Authorization: Bearer $(cat operator.token)" ${urls.join(" ")}`)
    const sum = (operation) => {
      const lines = metrics.matchAll(new RegExp(`^weir_http_requests_total{operation="${operation}",status="200"} (\\d+)`, "gm"))
      return [...lines].reduce((total, [, count]) => total + Number(count), 0)
    }
    return { bulks: sum("bulk"), appends: sum("append") }
  }
  await ask(page, "count")
  await replyGrows(page)
  const first = await countRequests()
  const last = await until(() => countRequests().then((counts) => counts.appends >= first.appends + 20 && counts))
  // Each item also counts as an append, and the one writer has one in each request.
  assert.ok(last.bulks - first.bulks > 0.75 * (last.appends - first.appends), JSON.stringify({ first, last }))
  model.finish()
})

test("the workers continue without that node, and past a stream that is not JSON", async () => {
  await operator("weir stream create orders/0 --content-type text/plain && weir stream append orders/0 tea")
  await workersPrint(/^orders\/0: /m)
  await operator("weir stream append orders/7 3")
  await workersPrint(/^orders\/7 3$/m)
})

test("with TLS, a page holds more than six live reads", async () => {
  const [link] = (await operator(`weir token link ${nodes[2]}/v1/stream/orders/7 --token-file audit.token`)).split("\n")
  await page.evaluate((url) => {
    window.sources = Array.from({ length: 8 }, (_, n) => new EventSource(`${url}&live=sse&offset=now&n=${n}`))
  }, link)
  await until(() => page.evaluate("sources.every((source) => source.readyState === EventSource.OPEN)"))
})
