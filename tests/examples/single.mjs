// The manual's snippets and the chats, on `weir dev` without TLS and authentication.
import assert from "node:assert/strict"
import { globSync, readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { createServer } from "node:http"
import { join } from "node:path"
import { before, test } from "node:test"
import { listen } from "../kit/node/ports.mjs"
import { startModel } from "./model.mjs"
import { args, ask, basePort, blocks, click, docs, home, newPage, openChat, openTab, replyGrows, run, shows, start, texts, until } from "./reader.mjs"

const node = `http://127.0.0.1:${basePort}`
const stored = async (name) => (await fetch(`${node}/v1/stream/${name}`)).json()
const hello = [{ text: "Hello" }, { text: "world" }]
let page

const checked = []
function snippets(page, language, base) {
  checked.push(`${page} ${language}`)
  return blocks(page, language, base)
}

const runModule = (CODE) => run(`node --input-type=module -e "$CODE"`, { CODE, WEIR_TOKEN: "unused" })

before(async () => {
  for (const name of ["@durable-streams", "yjs"]) {
    symlinkSync(join(args.clients, "node_modules", name), join(home, "node_modules", name))
  }
  await start(`weir dev --listen 127.0.0.1:${basePort} --admin-listen 127.0.0.1:0`).prints(/listening on/)
})

test("the JavaScript snippets write and read", async () => {
  const output = await runModule(snippets("application.md", "js").join("\n"))
  assert.equal(output, `Hello\nworld\n[{"add":2},{"total":3}]\n[{"add":1}]\n`)
  assert.deepEqual(await stored("replies/1"), hello)
  assert.deepEqual(await stored("votes?offset=snapshot"), [{ total: 3 }])
})

test("the Python snippet writes and reads", async () => {
  const CODE = snippets("application.md", "python").join("\n")
  assert.equal(await run(`"$PYTHON" -c "$CODE"`, { CODE }), "[{'text': 'Hello'}, {'text': 'world'}]\n")
  assert.deepEqual(await stored("replies/2"), hello)
})

test("the shell commands send back the offsets and incarnations that they have got", async () => {
  const commands = (page) => run(blocks(page, "sh").filter((block) => !block.includes("live=sse")).join("\n"), { WEIR_URL: node })
  assert.match(await commands("reading.md"), /\[{"n":2},{"n":3}\].*\[{"n":1}\].*stream-snapshot-offset.*\[{"sum":6}\]/s)
  await commands("forks.md")
  assert.deepEqual(await stored("chats/2"), [{ question: "A colour?" }, { answer: "Blue" }])
  assert.match(await commands("preconditions.md"), /204 No Content.*412 Precondition Failed/s)
  assert.deepEqual(await stored("account"), [])
})

test("the first workers and the receiver print an order", async () => {
  const [[js], [python], [receiver]] = ["js", "python", "ts"].map((language) => snippets("workers.md", language))
  const hookPort = basePort + 25
  const server = `
    import { serve } from "@hono/node-server"
    import { Hono } from "hono"
    import { Weir } from "weir-client"
    const weir = new Weir({ nodes: "${node}" })
    const handler = (message, { stream }) => console.log(stream, message)
    const app = new Hono()
    ${receiver.replace("https://example.org", `http://127.0.0.1:${hookPort}`)}
    serve({ fetch: app.fetch, hostname: "127.0.0.1", port: ${hookPort} })`
  await run("weir stream create orders/1 --content-type application/json && weir stream append orders/1 42", { WEIR_URL: node })
  const inNode = "node --input-type=module -e"
  for (const [command, CODE] of [[inNode, js], [`"$PYTHON" -u -c`, python], [inNode, server]]) {
    const worker = start(`${command} "$CODE"`, { CODE })
    await worker.prints(/^orders\/1 42$/m)
    await worker.kill()
    await run("weir subscription delete billing", { WEIR_URL: node })
  }
})

test("the receiver for Flask fits the package's signature, and passes on its status", async () => {
  // Flask and `cryptography` are not installed here. The packages' own tests run a real receiver.
  const CODE = `
from unittest.mock import Mock, create_autospec
from weir_client import Weir
weir, handler, request = create_autospec(Weir, instance=True), print, Mock(get_data=lambda: b"{}", headers={})
weir.receiver.return_value = lambda body, headers: 202 if (body, headers) == (b"{}", {}) else 400
app = Mock(post=lambda path: lambda route: route)
${snippets("reference/clients.md", "python").join("\n")}
print(billing())`
  assert.equal(await run(`"$PYTHON" -c "$CODE"`, { CODE }), "('', 202)\n")
})

test("the snippets with other packages store what they get", async () => {
  await runModule(snippets("reference/clients.md", "js").join("\n"))
  assert.deepEqual(await stored("official"), hello.slice(0, 1))

  const [tanStack, yjsServer, yjsEditor, ...unchecked] = snippets("ecosystem.md", "js")
  assert.deepEqual(unchecked, [])
  await runModule(`${tanStack}
    const question = { id: "1", role: "user", parts: [{ type: "text", content: "asked" }] }
    await respond("7", [question], ReadableStream.from([{ type: "TEXT_MESSAGE_CONTENT", messageId: "2", delta: "replied" }]))`)
  assert.match(JSON.stringify(await stored("chat/7")), /asked.*replied/)

  const serve = async () => {
    writeFileSync(join(home, "yjs.mjs"), `${yjsServer}\nconsole.log("serving")`)
    const server = start("node yjs.mjs", { WEIR_TOKEN: "unused" })
    await server.prints(/serving/)
    return server
  }
  const edit = (code) =>
    runModule(`${yjsEditor}
      while (!provider.synced) await new Promise((resolve) => setTimeout(resolve, 50))
      ${code}
      process.exit()`)
  const server = await serve()
  await edit(`doc.getText().insert(0, "kept"); await provider.flush()`)
  await server.kill()
  await serve()
  assert.match(await edit(`console.log(String(doc.getText()))`), /^kept$/m)
})

test("the plain EventSource reconnects, and tells how a stream ends", async () => {
  const address = `127.0.0.1:${basePort + 10}`
  const server = start(`weir dev --storage memory --sse-max-duration 1s --listen ${address} --admin-listen 127.0.0.1:0`)
  await server.prints(/listening on/)
  const html = blocks("application.md", "html")[0].replace(node, `http://${address}`)
  const site = createServer((_, response) => response.setHeader("Content-Type", "text/html").end(html))
  const port = await listen(site)
  async function send(method, messages, headers) {
    const request = { method, body: JSON.stringify(messages), headers: { "Content-Type": "application/json", ...headers } }
    assert.ok((await fetch(`http://${address}/v1/stream/replies/1`, request)).ok)
  }

  const page = await newPage()
  await page.goto(`http://127.0.0.1:${port}`)
  await shows(page, ["(refused)"], "output")

  await send("PUT", hello)
  await page.reload()
  await shows(page, ["Hello world "], "output")
  await page.waitForRequest(/live=sse/)
  // A proxy without a node ends each EventSource, and the page opens another.
  let refusals = 0
  await page.route(/\/replies\//, (route) => {
    if (refusals >= 3) return route.continue()
    if (route.request().url().includes("live=sse")) refusals++
    return route.fulfill({ status: 502, headers: { "Access-Control-Allow-Origin": "*" } })
  })
  await until(() => refusals >= 3)
  await send("POST", { text: "again" }, { "Stream-Closed": "true" })
  await shows(page, ["Hello world again (closed)"], "output")
  await page.unrouteAll({ behavior: "wait" })

  // A close between two responses reaches the browser as a 204, without an event.
  await send("DELETE")
  await send("PUT", hello)
  await page.reload()
  await shows(page, ["Hello world "], "output")
  await page.route(/live=sse/, (route) => send("POST", undefined, { "Stream-Closed": "true" }).then(() => route.continue()))
  await shows(page, ["Hello world (closed)"], "output")
  await page.unrouteAll({ behavior: "wait" })

  await send("DELETE")
  await send("PUT", [...hello, { error: "failed" }], { "Stream-Closed": "true" })
  await page.reload()
  await shows(page, ["Hello world (failed) (closed)"], "output")

  await send("DELETE")
  await send("PUT", hello, { "Weir-Writer-Timeout": "5" })
  await page.reload()
  await shows(page, ["Hello world (interrupted)"], "output")
  await Promise.all([page.close(), server.kill()])
})

test("the move from resumable-stream writes 15 lines in the backend, and only Stop in the page", () => {
  const sources = {}
  /** Takes a diff back out of its file, and returns the lines that it adds. */
  function revert(diff) {
    const [, file, hunks] = diff.match(/^\+\+\+ (\S+)\n(.*)/s)
    sources[file] ??= readFileSync(join(home, file), "utf8")
    for (const hunk of `${hunks}\n`.split("@@\n")) {
      const before = hunk.replace(/^\+.*\n/gm, "").replace(/^./gm, "")
      const after = hunk.replace(/^-.*\n/gm, "").replace(/^./gm, "")
      assert.ok(sources[file].includes(after), `${file} lacks:\n${after}`)
      sources[file] = sources[file].replace(after, () => before)
    }
    return hunks.match(/^\+.+/gm)
  }

  const [client, postRoute, streamRoute, page, ...additions] = blocks("nextjs.md", "diff", 4437)
  additions.forEach(revert)
  const lines = [client, postRoute, streamRoute].flatMap(revert).length
  assert.ok(lines <= 15)
  assert.match(readFileSync(new URL("nextjs.md", docs), "utf8"), new RegExp(`write ${lines} lines`))
  assert.match(revert(page).join("\n"), /^\+ {2}async function stop\(.*\n(\+ {4}.*\n)+\+ {2}}$/)
  for (const source of Object.values(sources)) assert.doesNotMatch(source, /weir/i, "the diffs leave out a change")
})

test("the other snippets are quoted from the examples, and no snippet is left unchecked", () => {
  const squeeze = (code) => code.replace(/\s+/g, " ")
  const files = globSync(["{chat,smallest,nextjs,fastapi,orders,sessions}/**/*.{ts,tsx,py}", "agent/**/*.{js,ts,py}", "recipes/{,project/}*.{html,ts,tsx,py}", "relay-routes.ts"], { cwd: home })
  const sources = files.map((name) => squeeze(readFileSync(join(home, name), "utf8")))
  const typeScript = ["application.md", "nextjs.md", "event-sourcing.md", "../../README.md"].flatMap((page) => snippets(page, "ts", 4437))
  const agent = ["python", "js", "ts"].flatMap((language) => snippets("agents.md", language))
  const recipes = ["python", "js", "ts", "tsx"].flatMap((language) => snippets("frameworks.md", language))
  const sessions = ["python", "ts", "tsx"].flatMap((language) => snippets("sessions.md", language))
  assert.ok(blocks("frameworks.md", "js")[0].split("\n").length <= 10)
  for (const snippet of [...typeScript, ...snippets("fastapi.md", "python"), ...agent, ...recipes, ...sessions]) {
    assert.ok(sources.some((source) => source.includes(squeeze(snippet))), snippet)
  }
  for (const page of ["../../README.md", ...globSync(["*.md", "*/*.md"], { cwd: docs })]) {
    for (const [, language] of readFileSync(new URL(page, docs), "utf8").matchAll(/```([jt]sx?|\w+script|py\w*)$/gm)) {
      assert.ok(checked.includes(`${page} ${language}`), `${page} ${language}`)
    }
  }
})

test("the smallest chat has at most 50 lines, survives a reload, and stops", async () => {
  const files = globSync("smallest/*", { cwd: home }).map((name) => readFileSync(join(home, name), "utf8"))
  const lines = files.join("").match(/^.+$/gm).length
  assert.ok(lines <= 50)
  for (const page of ["application.md", "../../README.md"]) {
    assert.match(readFileSync(new URL(page, docs), "utf8"), new RegExp(` ${lines} lines`))
  }
  const model = await startModel()
  const page = await openChat(start(`npm run smallest ${node}`, { PORT: 0, ...model.variables }))
  await ask(page, "count")
  await replyGrows(page)
  await page.reload()
  await replyGrows(page)
  const first = model.finish()
  await shows(page, ["count", first])
  const stale = await openTab(page)
  await shows(stale, ["count", first])
  await ask(page, "count")
  await replyGrows(page)
  // A tab that stops a reply waits only briefly for the words that are still on their way.
  model.calls[1].isPaused = true
  await until(async () => (await texts(page)).at(-1) === model.calls[1].text)
  await click(page, "Stop")
  await until(() => model.calls[1].abortedAt)
  const { messages, reply } = (await stored(new URL(page.url()).pathname.slice(1))).at(-1)
  const all = [...messages.map(({ parts }) => parts.at(-1).text), (await stored(reply)).map(({ delta }) => delta ?? "").join("")]
  assert.deepEqual(all.slice(0, 3), ["count", first, "count"])
  assert.ok(all[3].length > 10 && model.calls[1].text.startsWith(all[3]))
  await shows(page, all)
  await ask(stale, "hides the second question")
  await stale.getByRole("alert").getByText("Another tab").waitFor()
  await page.reload()
  await shows(page, all)
})

test("the chat refuses bad input, and shows markup as text", async () => {
  page = await openChat(start(`npm run chat ${node}`, { PORT: 0 }))
  const post = async (path, body) => (await fetch(new URL(path, page.url()), { method: "POST", body })).status
  const asking = (id, text, role = "user") => JSON.stringify({ id, question: { id: "1", role, parts: [{ type: "text", text }] } })
  for (const body of ["{", asking("a", " "), asking("../2", "a"), asking("a", "x".repeat(5000)), asking("a", "a", "system")]) {
    assert.equal(await post("/api/chat", body), 400)
  }
  assert.equal(await post("/login", new URLSearchParams({ user: "1/chats" })), 400)

  const question = "<b>Grüße</b> &amp; 🌊"
  await ask(page, question)
  await page.getByText(`You asked: “${question}” This reply`).waitFor()
  assert.deepEqual(await texts(page, ".user p"), [question])
  assert.equal(await page.locator("nav a").textContent(), question)
})

test("the page starts over when its stream is deleted", async () => {
  await run(`curl -fsS -X DELETE ${node}/v1/stream/users/guest/chats/${page.url().split("/").pop()}`)
  await shows(page, [])
  await ask(page, "again")
  await page.getByText("You asked: “again”").waitFor()
})

test("the page keeps reading after many tab switches, and follows only its reply while hidden", async () => {
  await page.getByText("New chat").click()
  const live = new Set()
  const followsChat = (url) => url.includes("live=sse") && !url.includes("/replies/")
  page.on("request", (request) => followsChat(request.url()) && live.add(request))
  for (const event of ["requestfinished", "requestfailed"]) page.on(event, (request) => live.delete(request))
  await ask(page, "away")
  await page.getByText("You asked: “away”").waitFor()
  for (let step = 1; step <= 16; step++) {
    await page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true })
      document.dispatchEvent(new Event("visibilitychange"))
    }, step % 2 === 1)
    // Spreads the switches over the reply.
    await page.waitForTimeout(300)
    // Each switch must take effect, or the next one has no live read to end or to resume.
    await until(() => (step % 2 === 1 ? live.size === 0 : live.size > 0))
  }
  const script = readFileSync(join(home, "model.ts"), "utf8").match(/SCRIPT = `([^`]*)`/)[1].replaceAll("\\\n", "")
  await shows(page, ["away", `You asked: “away” ${script}`])
})
