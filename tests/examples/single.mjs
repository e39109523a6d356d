// The manual's snippets and the unmodified chat, on `weir dev` without TLS and authentication.
import assert from "node:assert/strict"
import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { before, test } from "node:test"
import { args, ask, basePort, blocks, home, openChat, run, start } from "./reader.mjs"

const node = `http://127.0.0.1:${basePort}`
let page

before(() => start(`weir dev --listen 127.0.0.1:${basePort} --admin-listen 127.0.0.1:0`).prints(/listening on/))

test("the JavaScript snippets write and read, and the fork inherits", async () => {
  const CODE = blocks("application.md", "js").join("\n")
  assert.equal(await run(`node --input-type=module -e "$CODE"`, { CODE }), "Hello\nworld\n")
  await run(blocks("application.md", "sh")[0])
  const fork = await fetch(`${node}/v1/stream/replies/1-edited`)
  assert.deepEqual(await fork.json(), [{ text: "Hello" }, { text: "world" }])
})

test("the Python snippet writes and reads", async () => {
  const [CODE] = blocks("application.md", "python")
  assert.equal(await run(`"$PYTHON" -c "$CODE"`, { PYTHON: args.python, CODE }), "[{'text': 'Hello'}]\n")
})

test("the TypeScript snippets are quoted from the chat", () => {
  const squeeze = (code) => code.replace(/\s+/g, " ")
  const sources = readdirSync(join(home, "chat")).map((name) => squeeze(readFileSync(join(home, "chat", name), "utf8")))
  for (const snippet of blocks("application.md", "ts")) {
    assert.ok(sources.some((source) => source.includes(squeeze(snippet))), snippet)
  }
})

test("the chat refuses bad input, and shows markup as text", async () => {
  page = await openChat(start(`npm run chat ${node}`, { PORT: 0 }))
  const post = async (chat, body) => (await fetch(`${chat}/questions`, { method: "POST", body })).status
  assert.equal(await post(page.url(), " "), 400)
  assert.equal(await post(new URL("..%2Freplies%2F2", page.url()), "Hello"), 404)
  assert.equal(await post(page.url(), "x".repeat(20_000)), 413)
  const login = { method: "POST", body: new URLSearchParams({ user: "1/chats" }) }
  assert.equal((await fetch(new URL("/login", page.url()), login)).status, 400)

  const question = "<b>Grüße</b> &amp; 🌊"
  await ask(page, question)
  await page.getByText(`You asked: “${question}” This reply`).waitFor()
  assert.deepEqual(await page.locator(".question").allTextContents(), [question])
  assert.equal(await page.locator("nav a").textContent(), question)
})

test("the page starts over when its stream is deleted", async () => {
  await run(`curl -fsS -X DELETE ${node}/v1/stream/users/guest/chats/${page.url().split("/").pop()}`)
  await page.locator(".question").waitFor({ state: "detached" })
  await ask(page, "again")
  await page.getByText("You asked: “again”").waitFor()
})

test("the page keeps reading after many tab switches", async () => {
  await page.getByText("New chat").click()
  await ask(page, "away")
  await page.getByText("You asked: “away”").waitFor()
  for (let step = 1; step <= 16; step++) {
    await page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true })
      document.dispatchEvent(new Event("visibilitychange"))
    }, step % 2 === 1)
    await page.waitForTimeout(300)
  }
  await ask(page, "back")
  await page.getByText("You asked: “back”").waitFor()
})
