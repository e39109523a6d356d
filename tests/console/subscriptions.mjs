import { test } from "node:test"
import { card, link, MARKUP, open, row, shows, showsMessages } from "./support/browser.mjs"
import { append, claim, create, encoded, remove, serve, subscribe } from "./support/cluster.mjs"
import { eventually } from "./support/options.mjs"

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
