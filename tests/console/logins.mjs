// The tests with authentication.
import assert from "node:assert/strict"
import { createHash, randomBytes } from "node:crypto"
import { before, test } from "node:test"
import {
  button,
  confirm,
  context,
  dialog,
  fill,
  link,
  open,
  page,
  row,
  runCurl,
  shows,
  showsMessages,
} from "./support/browser.mjs"
import { admin, create, nodes, read, startCluster, subscribe } from "./support/cluster.mjs"

const operator = randomBytes(32).toString("hex")
const reader = `weir_reader_${randomBytes(32).toString("base64url")}`

before(async () => {
  await startCluster(operator)
  const hash = createHash("sha256").update(reader).digest("hex")
  await admin("tokens", { name: "reader", hash, grants: ["read+subscribe:chat"] })
  for (const id of ["chat", "payroll"]) {
    await create(`${id}/log`, "1")
    await subscribe(id, { type: "pull-wake", pattern: `${id}/jobs/*`, wake_stream: `${id}/log` })
  }
})

async function signIn(token) {
  await fill("Token", token)
  await page.keyboard.press("Enter")
}

test("the operator signs in, uses every page and signs out", async () => {
  await open("stream", { name: "payroll/log" })
  await signIn("wrong")
  await shows("Sign in with a valid token")
  await signIn(` ${operator} `)
  await showsMessages([1])
  await page.reload()

  await button("Append").click()
  await fill("Message", "2")
  const { command } = await runCurl(dialog, { WEIR_TOKEN: operator })
  await confirm("Append")
  await showsMessages([1, 2, 2])
  const kept = [command, page.url(), await page.content(), JSON.stringify(await context.storageState())]
  assert.ok(kept.every((text) => !text.includes(operator)))

  for (const [text, ...route] of [
    [/The cluster is healthy.*Journal [1-9]/, ""],
    [/chat\/.*payroll\//, "streams"],
    ["payroll/log 6 B", "usage"],
    ["No policies yet", "policies"],
    [/chat.*payroll/, "subscriptions"],
    ["payroll/jobs/*", "subscription", { id: "payroll" }],
    ["Group 3", "cluster"],
  ]) {
    await open(...route)
    await shows(text)
  }
  await button("Sign out").click()
  await page.reload()
  await shows("Sign in to Weir")
})

test("a token sees and does only what its grants allow, until it is revoked", async () => {
  await admin("policies", { prefix: "chat", max_bytes: 1e6 })
  await open("cluster")
  await signIn(reader)
  await shows("This page needs the permission administer")
  await open("")
  await shows(/By last update.* chat\/log application\/json/)
  assert.equal(await row().count(), 1)
  assert.doesNotMatch(await page.getByRole("navigation", { name: "Sections" }).innerText(), /Overview|Cluster/)
  await link("Usage").click()
  await link("chat").click()
  await shows("Stored, per replica 2 B Streams 1 Size quota 2 B of 1 MB")
  for (const [view, name] of [
    ["subscriptions", "chat"],
    ["streams", "chat/"],
  ]) {
    await open(view)
    await link(name).waitFor()
    assert.equal(await row().count(), 1)
  }
  await shows("chat/ Folder 1 stream 2 B")
  await open("stream", { name: "payroll/log" })
  await shows("a token that has this permission")

  await open("stream", { name: "chat/log" })
  await showsMessages([1])
  await button("Delete").click()
  await button("Delete stream").click()
  await shows("a token that has this permission", dialog)
  assert.equal(await read("chat/log"), "[1]")

  await admin("tokens/reader/revoke", {})
  await shows("Sign in to Weir")
})

test("the operator can sign in without a quorum", async () => {
  await Promise.all(nodes.slice(1).map((node) => node.kill()))
  await open("")
  await signIn(operator)
  await shows("The cluster is unhealthy")
})
