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
import { createTokens, hookPort, startAgent, startReceiver, workFor } from "./workers.mjs"

const [, startNodes, , , , killNode] = blocks("getting-started.md", "sh")
const startChat = blocks("application.md", "sh").at(-1)
const nodes = [0, 10, 20].map((step) => `https://127.0.0.1:${basePort + step}`)
const trust = { WEIR_CA: "certs/ca.crt", NODE_EXTRA_CA_CERTS: "certs/ca.crt" }

/** Runs commands on the third node, which is never killed. */
const operator = (script) =>
  run(script, {
    ...trust,
    WEIR_URL: nodes[2],
    WEIR_ADMIN_URL: `https://127.0.0.1:${basePort + 22}`,
    WEIR_TOKEN_FILE: "operator.token",
  })

const work = workFor(operator)
const show = async (id) => JSON.parse(await operator(`weir subscription show ${id} --json`))

let model, receiver, agent, page, signed

const post = async (signature, body) =>
  (await fetch(`http://127.0.0.1:${hookPort}`, { method: "POST", headers: { "Webhook-Signature": signature }, body }))
    .status

async function acknowledged() {
  for (const id of ["totals-1", "agent"]) await until(async () => (await show(id)).condition === "idle")
}

before(async () => {
  model = await startModel()
  await start(`${startNodes} --base-port ${basePort} --auth-jwt-leeway 0s`).prints(`weir: listening on ${nodes[2]}`)
  await operator(createTokens)
  receiver = startReceiver(nodes, trust)
  agent = startAgent(nodes, trust)
  page = await openChat(start(startChat, { PORT: 0, ...model.variables }))
  await receiver.prints(/Webhooks on/)
})

test("the workers handle and acknowledge orders and questions", async () => {
  await Promise.all([work.give("7"), work.give("café 100%")])
  await work.isDone("7", 1)
  await work.isDone("café 100%", 1)
  await acknowledged()
})

test("the receiver refuses unsigned, altered and foreign wakes", async () => {
  const other = createServer(async (request, response) => {
    signed = { signature: request.headers["webhook-signature"], body: await text(request) }
    response.setHeader("Connection", "close").end(`{"done":true}`)
  })
  const port = await listen(other)
  const url = `http://127.0.0.1:${port}`
  await operator(`weir subscription create other --pattern 'other/*' --webhook ${url}`)
  await operator("weir stream create other/7 --content-type application/json && weir stream append other/7 1")
  const { signature, body } = await until(() => signed)

  assert.equal(await post(signature, body), 403)
  assert.equal(await post(signature, body.replace(`"other"`, `"totals-1"`)), 401)
  assert.equal(await post(signature.replace("kid=", "kid=x"), body), 401)
  assert.equal(await post("", body), 401)
})

test("the receiver refuses a signature after five minutes", async () => {
  await receiver.kill()
  writeFileSync(join(home, "later.cjs"), "const now = Date.now; Date.now = () => now() + 301_000")
  receiver = startReceiver(nodes, { ...trust, NODE_OPTIONS: "--require ./later.cjs" })
  await receiver.prints(/Webhooks on/)
  assert.equal(await post(signed.signature, signed.body), 401)
})

test("restarted workers catch up", async () => {
  await Promise.all([receiver.kill(), agent.kill()])
  await work.give("7")
  receiver = startReceiver(nodes, trust)
  agent = startAgent(nodes, trust)
  await work.isDone("7", 2)
  await acknowledged()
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
  for (const stream of ["orders/0", "sessions/0"]) {
    await operator(`weir stream create ${stream} --content-type text/plain && weir stream append ${stream} tea`)
  }
  await receiver.prints(/has failed at orders\/0/)
  await agent.prints(/has failed at sessions\/0/)
  await work.give("7")
  await work.isDone("7", 3)
})

test("with TLS, a page holds more than six live reads", async () => {
  const [link] = (await operator(`weir token link ${nodes[2]}/v1/stream/orders/7 --token-file orders.token`)).split("\n")
  await page.evaluate((url) => {
    window.sources = Array.from({ length: 8 }, (_, n) => new EventSource(`${url}&live=sse&offset=now&n=${n}`))
  }, link)
  await until(() => page.evaluate("sources.every((source) => source.readyState === EventSource.OPEN)"))
})
