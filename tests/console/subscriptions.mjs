import assert from "node:assert/strict"
import { test } from "node:test"
import { eventually } from "../kit/node/waiting.mjs"
import {
  button,
  card,
  confirm,
  dialog,
  fill,
  link,
  MARKUP,
  open,
  page,
  row,
  shows,
  showsMessages,
} from "./support/browser.mjs"
import { admin, append, claim, create, encoded, remove, serve, subscribe } from "./support/cluster.mjs"

test("a claimed subscription shows its holder, and links to its pending messages", async () => {
  const name = `jobs/${MARKUP}`
  await create("wakes")
  await create(name, "1")
  await subscribe(MARKUP, {
    type: "pull-wake",
    streams: [encoded(name)],
    wake_stream: "wakes",
    lease_ttl_ms: 600_000,
    description: MARKUP,
  })
  await append(name, "[22,33]")
  await eventually(() => claim(MARKUP, "<b id=injected>worker"))

  await open("subscriptions")
  await shows("pull-wake Awake 6 B in 1 stream <b id=injected>worker", row(MARKUP))
  await link(MARKUP).click()
  await shows(`Description ${MARKUP}`)
  await link("6 B", row(name)).click()
  await showsMessages([22, 33])
  await shows(MARKUP, card("Subscriptions"))
  await remove(`__ds/subscriptions/${MARKUP}`)
})

test("a failing webhook shows the last response and the next attempt", async (t) => {
  const port = await serve(t, (_, response) => response.writeHead(502).end(MARKUP))
  await subscribe("hook", { type: "webhook", pattern: "events/*", webhook: { url: `http://127.0.0.1:${port}/` } })
  await create("events/1", "1")
  await open("subscriptions")
  await shows(/Failing 2 B in 1 stream – 502 .* in \d+ s/, row("webhook"))
  await open("")
  await shows("Subscriptions are failing Affected: hook")
  await open("subscription", { id: "hook" })
  await shows(/attempts? failed.*Last response 502/)
  await remove("__ds/subscriptions/hook")
  await shows("This subscription does not exist")
})

test("a webhook below a root is retried, edited and deleted, and lists its responses", async (t) => {
  const requests = []
  let retried
  const port = await serve(t, async (request, response) => {
    const number = requests.push(request)
    // Otherwise the new wake could fail before the node has described it.
    await retried
    if (request.url === "/new") response.writeHead(200).end('{"done":true}')
    else response.writeHead(number === 1 ? 413 : 503).end(MARKUP)
  })
  const webhook = { url: `http://127.0.0.1:${port}/old`, headers: { "X-Old": "secret" } }
  await subscribe(MARKUP, { type: "webhook", pattern: "jobs/*", webhook }, "teams/a/")
  await create("teams/a/jobs/1", "1")
  const id = `teams/a//${MARKUP}`
  const described = async () => (await admin("subscriptions?prefix=teams/")).subscriptions[0]
  await open("subscriptions")
  await link(id).click()
  await shows("Root teams/a")
  await shows(/503.*413/, card("Last responses"))

  // A retry begins a new wake, which the backoff alone never does. The first follows a 413, and the second does not.
  for (const shownAsPendingOnly of [true, undefined]) {
    const before = await eventually(async () => {
      const subscription = await described()
      assert.ok(subscription.delivery)
      return subscription
    })
    assert.equal(before.pending_only, shownAsPendingOnly)
    await page.reload()
    retried = page.waitForResponse("**/update")
    const [response] = await Promise.all([retried, button("Retry now").click()])
    const after = await response.json()
    assert.ok(after.wake.generation > before.wake.generation)
    assert.deepEqual([after.delivery, after.pending_only], [undefined, undefined])
  }

  await button("Edit").click()
  await fill("URL", `http://127.0.0.1:${port}/new`)
  await button("Save").click()
  await shows("Stored headers are not sent to a new URL", dialog)
  await page.getByLabel("Replace or remove the headers").check()
  await fill("Headers", "X-New: a: b")
  await page.getByLabel("Name only the streams").check()
  await confirm("Save")
  await shows(/^Last responses 200 .*503/, card("Last responses"))
  await shows(/Headers x-new Wakes name Only pending streams/i)
  const { headers } = requests.at(-1)
  assert.deepEqual([headers["x-new"], headers["x-old"]], ["a: b", undefined])

  await button("Delete").click()
  await confirm("Delete subscription")
  await shows("No subscriptions yet")
  assert.equal(await described(), undefined)
})

test("a worker's failing stream shows its error, and its message can be skipped", async () => {
  await create("bills/1", "[1,22]")
  await subscribe("billing", { type: "worker", pattern: "bills/*" })
  const post = async (operation, body) =>
    (await append(`__ds/subscriptions/billing/${operation}`, JSON.stringify(body))).json()
  const [{ path, epoch }] = (await post("take", { worker: "w" })).streams
  await post("report", { streams: [{ path, epoch, error: MARKUP }] })

  await open("subscriptions")
  await shows("worker Failing 5 B in 1 stream", row("billing"))
  await link("billing").click()
  await shows(`bills/1 ${MARKUP} 1`, card("Failing streams"))
  await button("Retry now").click()
  await shows("Delivery started", page.locator("body"))
  await button("Skip").click()
  await confirm("Skip message")
  await shows("3 B in 1 stream")
  await remove("__ds/subscriptions/billing")
})
