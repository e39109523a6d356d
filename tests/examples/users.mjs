// The chat for many users as application.md sets it up, and the workers, behind a Service. The tests build on each other.
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { before, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { args, ask, basePort, blocks, followLinks, home, openChat, run, start, until } from "./reader.mjs"
import { startService } from "./service.mjs"

const [, startServer, startChat] = blocks("application.md", "sh")
const [, , , firstOrder, createTokens] = blocks("examples/README.md", "sh")
const node = `http://127.0.0.1:${basePort}`
const addresses = { WEIR_URL: node, WEIR_ADMIN_URL: `http://127.0.0.1:${basePort + 2}` }
const operator = (script) => run(script, { ...addresses, WEIR_TOKEN_FILE: "operator.token" })

// Replaces the scripted model. The reply to "wait" stops halfway until the test lets it go on.
const QUICK_MODEL = `
import { existsSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
export async function* reply(question) {
  yield "re: "
  while (question === "wait" && !existsSync("continue")) await sleep(30)
  yield question
}`

let service, backend, page, workers

const range = (from, to) => Array.from({ length: to - from }, (_, index) => from + index)
const texts = (selector) => page.locator(selector).allTextContents()
const shows = (selector, expected) => until(async () => `${await texts(selector)}` === `${expected}`)
const click = (name) => page.getByRole("button", { name }).click()
const streamOf = (user) => `users/${user}${new URL(page.url()).pathname}`

function request(token, path, options) {
  const headers = { Authorization: `Bearer ${token}`, "Content-Type": "application/json" }
  return fetch(node + path, { headers, ...options })
}
const asBackend = (...rest) => request(readFileSync(join(home, "chat.token"), "utf8").trim(), ...rest)

/** Stores a chat whose replies have a hundred tokens each, and returns its page's path. */
async function seed(user, questions) {
  const events = questions.flatMap((question) => [
    { type: "question", turn: question, text: question },
    ...range(0, 100).map((n) => ({ type: "token", turn: question, text: `${n} ` })),
    { type: "end", turn: question, text: "" },
  ])
  const path = `/chats/${randomUUID()}`
  const response = await asBackend(`/v1/stream/users/${user}${path}`, { method: "PUT", body: JSON.stringify(events) })
  assert.equal(response.status, 201)
  return path
}

async function switchTo(user) {
  await page.getByLabel("User").fill(user)
  await Promise.all([page.waitForEvent("load"), click("Switch user")])
  await page.getByText(/ used$/).waitFor()
}

async function converse(question) {
  await ask(page, question)
  await page.locator(".reply:not(.writing)", { hasText: `re: ${question}` }).waitFor()
}

before(async () => {
  writeFileSync(join(home, "chat/model.ts"), QUICK_MODEL)
  await start(`${startServer} --listen 127.0.0.1:${basePort} --admin-listen 127.0.0.1:${basePort + 2}`).prints(/admin on/)
  service = await startService(basePort + 10, basePort)
  await operator(createTokens)
  backend = start(`${startChat} ${service.url}`, { ...addresses, PORT: basePort + 20 })
  workers = [
    start(`npm run webhook-worker ${service.url}`, { WEIR_TOKEN_FILE: "audit.token", PORT: basePort + 25 }),
    start(`"$PYTHON" pull_worker.py ${service.url}`, { WEIR_TOKEN_FILE: "billing.token", PYTHON: args.python }),
  ]
  page = await openChat(backend)
  await Promise.all(workers.map((worker) => worker.prints(/Waiting for orders/)))
})

test("the sidebar has the user's chats by last activity, in pages", async () => {
  const titles = range(0, 22).map((n) => `chat ${n}`)
  for (const title of titles) {
    await seed(1, [title])
    // Times of update are in milliseconds.
    await sleep(2)
  }
  await switchTo("1")
  await shows("nav a", titles.toReversed().slice(0, 20))
  await click("More chats")
  await shows("nav a", titles.toReversed())
  assert.ok(await page.getByText("More chats").isHidden())

  await page.getByRole("link", { name: "chat 0" }).click()
  await shows(".question", ["chat 0"])
  await converse("again")
  await shows("nav a", ["chat 0", ...titles.toReversed().slice(0, 19)])
})

test("a JWT reads only its user's streams, and appends to none", async () => {
  const foreign = streamOf(1)
  await switchTo("2")
  await converse("mine")
  await shows("nav a", ["mine"])
  const { jwt } = await (await page.request.post(new URL("/session", page.url()).href)).json()
  const status = async (...rest) => (await request(jwt, ...rest)).status
  assert.equal(await status(`/v1/stream/${streamOf(2)}`), 200)
  assert.equal(await status(`/v1/stream/${streamOf(2)}`, { method: "POST", body: "{}" }), 403)
  assert.equal(await status(`/v1/stream/${foreign}`), 403)
  assert.equal(await status(`/v1/stream/${foreign}`, { method: "DELETE" }), 403)
  assert.equal(await status("/v1/usage?prefix=users/1"), 403)
  const { streams } = await (await request(jwt, "/v1/streams?prefix=users/&order=updated")).json()
  assert.deepEqual(streams.map((stream) => stream.name), [streamOf(2)])
})

test("a long chat opens from its snapshot, and pages back to its beginning", async () => {
  const questions = range(0, 25).map((n) => `question ${n}`)
  await page.goto(new URL(await seed(2, questions), page.url()).href)
  await converse("last")
  const head = () => asBackend(`/v1/stream/${streamOf(2)}`, { method: "HEAD" })
  await until(async () => (await head()).headers.has("Stream-Snapshot-Offset"))
  await converse("after")
  const reply = range(0, 100).join(" ") + " "
  const all = [...questions.flatMap((question) => [question, reply]), "last", "re: last", "after", "re: after"]
  assert.deepEqual(await texts("p"), all)

  await page.reload()
  await shows("p", all.slice(-22))
  const earlier = page.getByRole("button", { name: "Show earlier" })
  while (await earlier.isVisible()) {
    await earlier.click()
    await page.locator("#earlier:enabled").waitFor({ state: "attached" })
    const shown = await texts("p")
    assert.deepEqual(shown, all.slice(-shown.length))
  }
  assert.deepEqual(await texts("p"), all)
})

test("a full quota stops one user until a chat is deleted", async () => {
  await page.getByText(/ kB of 100 MB used/).waitFor()
  const manual = readFileSync(new URL("../../src/docs/application.md", import.meta.url), "utf8")
  const [retention] = manual.match(/--retain-age[^`]*/)
  await operator(`weir policy set 'users/*' --max-bytes 130kB ${retention} --yes`)
  const probe = () => asBackend(`/v1/stream/${streamOf(2)}`, { method: "POST", body: `{"type":"token","turn":""}` })
  await until(async () => (await probe()).status === 413)
  const dialogs = []
  page.on("dialog", (dialog) => dialog.accept().then(() => dialogs.push(dialog.message())))
  await ask(page, "too much")
  assert.match(await until(() => dialogs[0]), /Your storage is full/)
  await seed(3, ["another user"])

  await Promise.all([page.waitForEvent("load"), click("Delete chat")])
  await shows("nav a", ["mine"])
  await page.getByText("1 kB of 130 kB used").waitFor()
  await until(async () => (await page.request.post(`${page.url()}/questions`, { data: "room" })).ok())
})

test("a backend leaves a connection that only responds 503", async () => {
  const { url } = await startService(basePort + 11, basePort, { unavailable: 2 })
  const code = `import { failover, headers } from "./weir.ts"
    console.log((await failover("${url}/v1/streams", { headers })).status)`
  writeFileSync(join(home, "list.ts"), code)
  assert.equal(await run(`node --import tsx list.ts ${url}`, { WEIR_TOKEN_FILE: "chat.token" }), "200\n")
})

test("the chat, the EventSource and the workers ride out connections that fall silent", async () => {
  await page.getByText("New chat").click()
  await ask(page, "wait")
  await shows(".reply", ["re: "])
  await followLinks(page, service.url, 600)
  await operator(firstOrder)
  await Promise.all(workers.map((worker) => worker.prints(/^orders\/7 {/m)))
  await converse("warm")

  service.cutOff()
  writeFileSync(join(home, "continue"), "")
  await operator("weir stream append orders/7 2")
  await shows(".reply:not(.writing)", ["re: wait", "re: warm"])
  await Promise.all(workers.map((worker) => worker.prints(/^orders\/7 2$/m)))
  await until(() => page.evaluate("texts.length >= 8"))
  assert.deepEqual(await page.evaluate("texts"), ["wait", "re: ", "warm", "re: ", "warm", "", "wait", ""])
  await backend.prints(/HeadersTimeoutError/)
})
