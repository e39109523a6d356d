import assert from "node:assert/strict"
import { test } from "node:test"
import { eventually } from "../kit/node/waiting.mjs"
import { button, card, confirm, dialog, fill, link, MARKUP, open, page, row, shows } from "./support/browser.mjs"
import { admin, create } from "./support/cluster.mjs"

test("usage leads to a prefix, whose policy is previewed, set, edited and deleted", async () => {
  const prefix = `tenants/${MARKUP}`
  await create(`${prefix}/log`, JSON.stringify(Array(1000).fill(1)))
  await open("usage", { prefix: "tenants/" })
  await shows(`${prefix} 2 kB in 1 stream`, card("Largest prefixes"))
  await shows(`${prefix}/log 2 kB`, card("Largest streams"))

  await link("Policies").click()
  await button("New policy").click()
  await fill("Prefix", prefix)
  await fill("Retain size", "0.5 kB")
  await fill("Retain age", "30")
  await button("Review").click()
  await shows("“30” is not a duration", dialog)
  await fill("Retain age", "30d")
  await button("Review").click()
  await shows("drops up to 1.5 kB from 1 stream")
  assert.deepEqual(await admin("policies"), { policies: [] })
  await confirm("Apply policy")

  await button("Edit", row(prefix)).click()
  await fill("Stream quota", "1")
  await button("Review").click()
  await shows("Old retain 500 B, retain 30 d New retain 500 B, retain 30 d, at most 1 stream")
  await confirm("Apply policy")
  await shows("500 B or 30 d – 1 of 1 Used up", row(prefix))
  const [policy] = (await admin("policies")).policies
  assert.deepEqual([policy.retain_bytes, policy.retain_seconds, policy.max_streams], [500, 2_592_000, 1])

  await open("")
  await shows(`A quota is used up Affected: ${prefix} (1 of 1 stream)`)
  await link("View policies").click()
  await button("Delete").click()
  await shows("This ends: retain 500 B, retain 30 d, at most 1 stream.", dialog)
  await confirm("Delete policy")
  await shows("No policies yet")
})

test("a quota of subscriptions is inherited, survives an edit, and is not ended silently", async (t) => {
  await admin("policies", { prefix: "teams/red", max_streams: 5 })
  t.after(async () => {
    for (const prefix of ["teams/red", "teams/*"]) await admin("policies/delete", { prefix })
  })
  await open("policies")
  await button("New policy").click()
  await fill("Prefix", "teams/*")
  await fill("Subscription quota", "3")
  await button("Review").click()
  await confirm("Apply policy")
  await shows("0 of 5 3 Inherited from teams/*", row("teams/red"))

  await button("Edit", row("Each child")).click()
  await fill("Stream quota", "10")
  await button("Review").click()
  await confirm("Apply policy")
  await shows("10 each 3 each", row("Each child"))
  await button("Delete", row("Each child")).click()
  await shows("This ends: at most 10 streams each, at most 3 subscriptions each.", dialog)
  await button("Cancel").click()
})

test("a quota that is nearly full is marked", async (t) => {
  await create("nearly/log", "x".repeat(950), { "Content-Type": "text/plain" })
  await admin("policies", { prefix: "nearly", max_bytes: 1000, max_streams: 2 })
  t.after(() => admin("policies/delete", { prefix: "nearly" }))
  await open("policies")
  await shows(/950 B of 1 kB Nearly full 1 of 2 – Edit/, row("nearly"))
  await open("")
  await shows("A quota is nearly full Affected: nearly (950 B of 1 kB) Once")
})

test("a policy for each child is set and edited, and shown as inherited where it applies", async (t) => {
  const user = `users/${MARKUP}`
  await create(`${user}/chat`, "1")
  await create(`${user}/own`, "1", { "Weir-Retain-Bytes": "77" })
  await admin("policies", { prefix: "users", retain_bytes: 9000 })
  await admin("policies", { prefix: `${user}/chat`, max_bytes: 5000 })
  const prefixes = ["users", "users/*", `${user}/chat`]
  t.after(async () => {
    for (const prefix of prefixes) await admin("policies/delete", { prefix })
  })
  await open("policies")
  await shows("9 kB Inherited from users", row(user))
  await button("New policy").click()
  await fill("Prefix", "users/*")
  await fill("Retain age", "30 d")
  await page.getByLabel("Delete a stream once").check()
  await button("Review").click()
  await shows("Streams whose last message is older than that are deleted")
  await confirm("Apply policy")
  await button("Edit", row("Each child")).click()
  await fill("Stream quota", "10")
  await button("Review").click()
  await shows("New retain 30 d, delete when empty, at most 10 streams each")
  await confirm("Apply policy")
  await shows("30 d, then deletes the stream – 10 each", row("Each child"))
  await shows("30 d, then deletes the stream Inherited from users/*", row(user))

  const inherited = "users/* Inherited Retain 30 d, delete when empty, at most 10 streams each."
  await open("stream", { name: `${user}/chat` })
  const all = `${user}/chat At most 5 kB. ${inherited} users Inherited Retain 9 kB. A closer policy overrides`
  await shows(all, card("Policies"))
  await open("stream", { name: `${user}/own` })
  await shows(`${inherited} The stream has limits of its own.`, card("Policies"))
  // The node learns of a quota within a second, and the page of usage is not polled.
  await eventually(async () => assert.ok((await admin(`usage?prefix=${encodeURIComponent(user)}`)).quota))
  await open("usage", { prefix: `${user}/` })
  await shows(`Streams 2 Stream quota 2 of 10 Policies ${inherited}`)

  await admin("policies", { prefix: user, retain_all: true })
  prefixes.push(user)
  await open("policies")
  await shows("Everything – 10 Inherited from users/*")
  await button("Edit", row("Everything").first()).click()
  await fill("Size quota", "1 MB")
  await button("Review").click()
  await shows("This ends: the quota of users/*.")
  await confirm("Apply policy")
  await open("usage", { prefix: `${user}/` })
  await shows("The child’s own quota replaces this one.", card("Policies"))
})
