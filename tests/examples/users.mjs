// The chat for many users as application.md sets it up, and the workers, behind a Service. The tests build on each other.
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { before, test } from "node:test"
import { startModel } from "./model.mjs"
import { ask, basePort, blocks, click, home, openChat, openTab, replyGrows, run, shows, start, texts, until } from "./reader.mjs"
import { startService } from "./service.mjs"
import { createTokens, startAgent, startReceiver, workFor } from "./workers.mjs"

const [startServer, startChat] = blocks("application.md", "sh")
const node = `http://127.0.0.1:${basePort}`
const addresses = { WEIR_URL: node, WEIR_ADMIN_URL: `http://127.0.0.1:${basePort + 2}` }
const operator = (script) => run(script, { ...addresses, WEIR_TOKEN_FILE: "operator.token" })
const work = workFor(operator)

let model, service, backend, page

const range = (from, to) => Array.from({ length: to - from }, (_, index) => from + index)
const turns = (...questions) => questions.flatMap((question) => [question, `re: ${question}`])
const streamOf = (user) => `users/${user}${new URL(page.url()).pathname}`

function request(token, path, options) {
  const headers = { Authorization: `Bearer ${token}`, "Content-Type": "application/json" }
  return fetch(node + path, { headers, ...options })
}
const asBackend = (...rest) => request(readFileSync(join(home, "chat.token"), "utf8").trim(), ...rest)

/** Stores a chat with one turn, and returns its page's path. */
async function seed(user, question, reply = "") {
  const messages = Object.entries({ user: question, assistant: reply })
  const body = JSON.stringify(messages.map(([role, text]) => ({ id: role, role, parts: [{ type: "text", text }] })))
  const path = `/chats/${randomUUID()}`
  assert.equal((await asBackend(`/v1/stream/users/${user}${path}`, { method: "PUT", body })).status, 201)
  return path
}

async function switchTo(user) {
  await page.getByLabel("User").fill(user)
  await Promise.all([page.waitForEvent("load"), click(page, "Switch user")])
  await page.getByText(/ used$/).waitFor()
}

async function converse(question) {
  const earlier = await texts(page)
  await ask(page, question)
  await shows(page, [...earlier, ...turns(question)])
}

before(async () => {
  model = await startModel()
  await start(`${startServer} --listen 127.0.0.1:${basePort} --admin-listen 127.0.0.1:${basePort + 2}`).prints(/admin on/)
  service = await startService(basePort + 10, basePort)
  await operator(createTokens)
  backend = start(`${startChat} ${service.url}`, { ...addresses, ...model.variables, PORT: basePort + 20, REPLY_SECONDS: 15 })
  const receiver = startReceiver([service.url])
  startAgent([service.url])
  page = await openChat(backend)
  await receiver.prints(/Webhooks on/)
})

test("the sidebar has the user's chats by last activity, in pages", async () => {
  const titles = range(0, 22).map((n) => `chat ${n}`)
  for (const title of titles) {
    await seed(1, title)
    // Times of update are in milliseconds.
    const seededAt = Date.now()
    await until(() => Date.now() > seededAt + 1)
  }
  await switchTo("1")
  await shows(page, titles.toReversed().slice(0, 20), "nav a")
  await click(page, "More chats")
  await shows(page, titles.toReversed(), "nav a")
  assert.ok(await page.getByText("More chats").isHidden())

  await page.getByRole("link", { name: "chat 0" }).click()
  await shows(page, ["chat 0", ""])
  await converse("again")
  await shows(page, ["chat 0", ...titles.toReversed().slice(0, 19)], "nav a")
})

test("a JWT reads only its user's streams, and appends to none", async () => {
  const foreign = streamOf(1)
  await switchTo("2")
  await converse("mine")
  await shows(page, ["mine"], "nav a")
  const { jwt } = await (await page.request.post(new URL("/session", page.url()).href)).json()
  const status = async (...rest) => (await request(jwt, ...rest)).status
  assert.equal(await status(`/v1/stream/${streamOf(2)}`), 200)
  assert.equal(await status(`/v1/stream/${streamOf(2)}`, { method: "POST", body: "{}" }), 403)
  assert.equal(await status(`/v1/stream/${foreign}`), 403)
  assert.equal(await status(`/v1/stream/${foreign}`, { method: "DELETE" }), 403)
  assert.equal(await status("/v1/usage?prefix=users/1"), 403)
  const { streams } = await (await request(jwt, "/v1/streams?prefix=users/&order=updated")).json()
  assert.deepEqual(streams.map((stream) => stream.name).filter((name) => !name.startsWith("users/2/replies/")), [streamOf(2)])
})

test("tabs stay in step, also after a model's failure", async () => {
  const tab = await openTab(page)
  await shows(tab, turns("mine"))
  await ask(tab, "count")
  await replyGrows(page)
  const all = [...turns("mine"), "count", model.finish()]
  await Promise.all([shows(page, all), shows(tab, all)])
  await ask(page, "fail")
  await Promise.all([page, tab].map((page) => page.getByText("Failed").waitFor()))
  await converse("after")
  await shows(tab, [...all, ...turns("fail", "after")])
  assert.deepEqual(model.calls.at(-1).prompt, [...all, ...turns("fail"), "after"])
  await tab.close()
})

test("regenerating forks the chat, and the original stays", async () => {
  await page.getByText("New chat").click()
  for (const question of ["first", "second", "third"]) await converse(question)
  const original = page.url()
  const source = streamOf(2)
  await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name: "Regenerate" }).nth(1).click()])
  await shows(page, turns("first", "second"))
  assert.deepEqual(model.calls.at(-1).prompt, [...turns("first"), "second"])
  await converse("another third")
  const { streams } = await (await asBackend(`/v1/streams?forked_from=${source}`)).json()
  assert.deepEqual(streams.map(({ name }) => name), [streamOf(2)])
  await page.goto(original)
  await shows(page, turns("first", "second", "third"))
})

test("the tokens of replies expire, and the chat keeps their text", async () => {
  const replies = async () => (await (await asBackend("/v1/streams?prefix=users/2/replies/")).json()).streams
  await converse("fourth")
  assert.ok((await replies()).length > 0)
  await until(async () => (await replies()).length === 0)
  await page.reload()
  await shows(page, turns("first", "second", "third", "fourth"))
})

test("a full quota stops one user until a chat is deleted", async () => {
  await page.goto(new URL(await seed(2, "large", "x ".repeat(70_000)), page.url()).href)
  await page.getByText(/ kB of 100 MB used/).waitFor()
  const manual = readFileSync(new URL("../../src/docs/application.md", import.meta.url), "utf8")
  const [retention] = manual.match(/--retain-age[^`]*/)
  await operator(`weir policy set 'users/*' --max-bytes 130kB ${retention} --yes`)
  const isFull = async () => (await asBackend(`/v1/stream/users/2/probes/${randomUUID()}`, { method: "PUT" })).status === 413
  await until(isFull)
  await ask(page, "too much")
  await page.getByRole("alert").getByText("Your storage is full").waitFor()
  await seed(3, "another user")

  page.on("dialog", (dialog) => dialog.accept())
  await Promise.all([page.waitForEvent("load"), click(page, "Delete chat")])
  await shows(page, ["first", "first", "mine"], "nav a")
  await page.getByText(/^\d kB of 130 kB used/).waitFor()
  await until(async () => !(await isFull()))
  await converse("room")
})

test("both clients leave a pod that only responds 503", async () => {
  const CODE = `import { Weir } from "weir-client"
    console.log((await new Weir({ nodes: process.argv[1], token: process.env.TOKEN }).list({ limit: 1 })).streams.length)`
  const PYTHON_CODE = `import os, sys, weir_client
print(len(weir_client.Weir(sys.argv[1], token=os.environ["TOKEN"]).request("GET", "/v1/streams?limit=1").json()["streams"]))`
  for (const [index, command] of [`node --input-type=module -e "$CODE"`, `"$PYTHON" -c "$PYTHON_CODE"`].entries()) {
    const { url } = await startService(basePort + 11 + index, basePort, { unavailable: 2 })
    assert.equal(await run(`TOKEN=$(cat chat.token) ${command} ${url}`, { CODE, PYTHON_CODE }), "1\n")
  }
})

test("the chat and the workers ride out connections that fall silent", async () => {
  await work.give("7")
  await work.isDone("7", 1)
  await ask(page, "count")
  await replyGrows(page)

  await service.cutOffAt("text-delta")
  await work.give("7")
  await backend.prints(/silent for/)
  await replyGrows(page)
  await shows(page, [...turns("room"), "count", model.finish()])
  await work.isDone("7", 2)
})
