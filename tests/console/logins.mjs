// The tests with authentication.
import assert from "node:assert/strict"
import { createHash, randomBytes } from "node:crypto"
import { before, test } from "node:test"
import { announceFault } from "../kit/node/cluster.mjs"
import { eventually } from "../kit/node/waiting.mjs"
import {
  button,
  card,
  confirm,
  context,
  copied,
  dialog,
  fill,
  link,
  main,
  MARKUP,
  open,
  page,
  row,
  runCurl,
  shows,
  showsMessages,
} from "./support/browser.mjs"
import { admin, create, encoded, nodes, read, startCluster, subscribe } from "./support/cluster.mjs"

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
  await eventually(async () => assert.ok((await admin("usage?prefix=chat")).quota))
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

test("a token is created, signs links, and is revoked", async () => {
  const name = `shared/${MARKUP}`
  await create(name, "7")
  await open("tokens")
  await signIn(operator)
  await button("New token").click()
  await fill("Name", "web")
  await fill("Grants", "read:shared/*")
  await button("Create").click()
  await shows("A grant covers all streams below its path: write read:shared", dialog)
  await fill("Grants", `read:${name}\n\nappend:chat`)
  await fill("Expires after", "3 d")
  const [request] = await Promise.all([page.waitForRequest((each) => each.method() === "POST"), confirm("Create")])
  await shows(`web read:${name} append:chat in 3 days`, row("web"))
  const token = await copied("Copy token", main)
  assert.match(token, /^weir_web_[\w-]{43}$/)
  assert.ok(!request.postData().includes(token.slice(-43)))

  await fill("Stream", "chat/log")
  for (const [signer, refusal] of [
    [operator, "cannot sign links"],
    [token, "The token web may not read this stream"],
  ]) {
    await fill("Signing token", signer)
    await button("Sign link").click()
    await shows(refusal)
  }

  // The token's own holder needs to type nothing, and sees no other tokens.
  await button("Sign out").click()
  await signIn(token)
  await open("stream", { name })
  await link("Link").click()
  await button("Sign link").click()
  const url = await copied("Copy link", main)
  assert.equal(await row().count(), 0)
  assert.ok(url.startsWith(`http://${nodes[0].client}/v1/stream/${encoded(name)}?link=web_`), url)
  assert.equal(await (await fetch(url)).text(), "[7]")

  await button("Sign out").click()
  await signIn(operator)
  await button("Revoke", row("web")).click()
  await confirm("Revoke token")
  await shows("None yet")
  await eventually(async () => assert.equal((await fetch(url)).status, 401))
  await button("Sign out").click()
})

test("a token gets limits, and the overview names it once it is refused", async () => {
  const limits = async () => (await admin("tokens")).tokens.find(({ name }) => name === "batch").limits
  await open("tokens")
  await signIn(operator)
  await button("New token").click()
  await fill("Name", "batch")
  await fill("Grants", "read:chat")
  await fill("Bytes per second", "0")
  await confirm("Create")
  await shows("Never unlimited bytes/s", row("batch"))
  const headers = { Authorization: `Bearer ${await copied("Copy token", main)}` }

  await button("Limits", row("batch")).click()
  await fill("Requests per second", "1")
  await confirm("Set limits")
  await shows("1 requests/s, unlimited bytes/s", row("batch"))
  assert.deepEqual(await limits(), { max_requests: 1, max_bytes: 0, max_live_reads: null, max_creates: null })

  // Another node than the console's.
  const list = async () => (await fetch(`http://${nodes[1].client}/v1/streams`, { headers })).status
  await eventually(async () => assert.ok((await Promise.all([list(), list()])).includes(429)))
  await open("")
  await shows(`token batch Over its limit of requests per second ${nodes[1].id} `, card("Refused clients"))

  await open("tokens")
  await button("Limits", row("batch")).click()
  for (const label of ["Requests per second", "Bytes per second"]) await fill(label, "")
  await confirm("Set limits")
  await shows("Never –", row("batch"))
  assert.equal(await limits(), undefined)
  await button("Sign out").click()
})

test("the operator can sign in without a quorum", async () => {
  announceFault()
  await Promise.all(nodes.slice(1).map((node) => node.kill()))
  await open("")
  await signIn(operator)
  await shows("The cluster is unhealthy")
})
