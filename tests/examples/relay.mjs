// One scenario for the Next.js and the FastAPI example, on the three nodes of "Getting started". The tests build on each other.
import assert from "node:assert/strict"
import { rmSync, symlinkSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { before, test } from "node:test"
import { isDeepStrictEqual } from "node:util"
import { announceFault, signalNode } from "../kit/node/cluster.mjs"
import { startModel } from "./model.mjs"
import { args, ask, basePort, blocks, click, home, newPage, openTab, run, shows, start, texts, until } from "./reader.mjs"

const [, startNodes, createToken, buildNext, startNext, killNode] = blocks("getting-started.md", "sh")
const [buildFastApi, startFastApi] = blocks("fastapi.md", "sh")
const NODES = [1, 2, 3]

const chats = [
  { folder: "nextjs", build: buildNext, command: startNext, ready: /Ready in/, port: basePort + 25 },
  { folder: "fastapi", build: buildFastApi, command: startFastApi, ready: /Uvicorn running/, port: basePort + 26 },
]
let cluster

const inBoth = (work) => Promise.all(chats.map(work))
const signal = (node, name) => signalNode(join(home, `weir-data/node-${node}`), name)
const operator = { WEIR_ADMIN_URL: `https://127.0.0.1:${basePort + 2}`, WEIR_CA: "certs/ca.crt", WEIR_TOKEN_FILE: "operator.token" }
const settled = () => run("weir cluster status --wait --nodes 3", operator)

/** Stands for the manual's installations. Next.js follows no symbolic link out of its project, and hard ones need one file system. */
async function placePackages() {
  rmSync(join(home, "node_modules"))
  const place = `cp -al "$FROM/node_modules" "$TO" 2>/dev/null || cp -a "$FROM/node_modules" "$TO"`
  await run(place, { FROM: args.packages, TO: "." })
  await run(place, { FROM: args.nextjs, TO: "nextjs" })
  symlinkSync(join(args.python, "../.."), join(home, ".venv"))
}

/** Has no deadline of its own, as it only computes, at whatever speed the other tests allow. */
async function build(chat) {
  const terminal = start(chat.build.replace(/^.*(npm ci|pip install).*/, ""))
  const [code] = await terminal.ended
  assert.equal(code, 0, terminal.output)
}

async function startBackend(chat, variables = chat.model.variables) {
  chat.backend = start(chat.command, { PORT: chat.port, UVICORN_PORT: chat.port, ...variables })
  await chat.backend.prints(chat.ready)
}

/** The rows of the chat that a page shows. */
function turns({ folder, page }) {
  const database = new DatabaseSync(join(home, folder, "chats.db"), { readOnly: true, timeout: 60_000 })
  try {
    return database.prepare("SELECT * FROM turns WHERE chat = ? ORDER BY id").all(page.url().split("/").pop())
  } finally {
    database.close()
  }
}

function saved(chat) {
  const messages = turns(chat).flatMap(({ question, reply }) => [question, reply])
  return messages.map((json) => JSON.parse(json)?.parts.map((part) => part.text ?? "").join(""))
}

async function showsAndSaves(chat, expected) {
  await shows(chat.page, expected)
  await until(() => isDeepStrictEqual(saved(chat), expected)).catch(() => assert.deepEqual(saved(chat), expected))
}

/** Lets the model say a few more words, and waits until the page has exactly what it has said. Returns that. */
async function advance({ page, call }) {
  const earlier = call.text.length
  call.isPaused = false
  await until(() => call.text.length > earlier + 10)
  call.isPaused = true
  const expected = ["count", call.text]
  await until(async () => isDeepStrictEqual(await texts(page), expected)).catch(async () => assert.deepEqual(await texts(page), expected))
  return call.text
}

/** Begins a reply in a new chat. */
async function begin(chat) {
  await chat.page.goto(chat.origin)
  const index = chat.model.calls.length
  await ask(chat.page, "count")
  chat.call = await until(() => chat.model.calls[index])
  await advance(chat)
}

/** On a busy machine Weir may miss the second after which the examples answer without it. The question is then asked again. */
function beginStored(chat) {
  return until(async () => {
    await begin(chat)
    const [{ stored }] = turns(chat)
    if (!stored) await finish(chat)
    return stored
  })
}

async function finish(chat) {
  await showsAndSaves(chat, ["count", chat.model.finish(chat.call)])
  assert.deepEqual(await texts(chat.page, "main [role=alert]"), [])
}

/** Asks a second question, for which the model must get the first reply. */
async function goesOn(chat, reply) {
  await ask(chat.page, "next")
  await showsAndSaves(chat, ["count", reply, "next", "re: next"])
  assert.deepEqual(chat.model.calls.at(-1).prompt, ["count", reply, "next"])
}

/** Like `advance`, in a second tab, which gets only what Weir has stored. */
async function advanceStored(chat) {
  const tab = await openTab(chat.page)
  await advance({ ...chat, page: tab })
  return tab
}

/** Injects a fault while both models speak, and waits until words that they have said after it are shown and stored. */
async function survives(fault) {
  const tabs = await inBoth(advanceStored)
  for (const { call } of chats) call.isPaused = false
  await fault()
  await inBoth((chat) => advance({ ...chat, page: tabs[chats.indexOf(chat)] }))
  await inBoth(advance)
  await Promise.all(tabs.map((tab) => tab.close()))
}

before(async () => {
  await placePackages()
  await inBoth(build)
  cluster = start(`${startNodes} --base-port ${basePort}`)
  await cluster.prints(`weir: listening on https://127.0.0.1:${basePort + 20}`)
  await run(createToken)
  for (const chat of chats) {
    chat.origin = `http://127.0.0.1:${chat.port}`
    chat.model = await startModel()
    chat.page = await newPage()
    chat.contacted = new Set()
    chat.page.context().on("request", (request) => chat.contacted.add(new URL(request.url()).origin))
  }
  await inBoth((chat) => startBackend(chat, {}))
})

test("the model is scripted unless variables name one", () =>
  inBoth(async (chat) => {
    await chat.page.goto(chat.origin)
    await ask(chat.page, "hello")
    await chat.page.getByText("This reply is scripted").waitFor()
    await chat.backend.kill()
    await startBackend(chat)
  }))

test("a request without a question is refused", () =>
  inBoth(async ({ origin }) => {
    const reply = { id: "1", role: "assistant", parts: [{ type: "text", text: "hello" }] }
    for (const body of ["{", "null", ...[[], [{}], [reply]].map((messages) => JSON.stringify({ id: "a", messages }))]) {
      const headers = { "Content-Type": "application/json", Connection: "close" }
      const response = await fetch(`${origin}/api/chat`, { method: "POST", headers, body })
      assert.equal(response.status, 422, body)
    }
  }))

test("a reload, during a reply and after it", () =>
  inBoth(async (chat) => {
    await beginStored(chat)
    chat.call.isPaused = false
    await chat.page.reload()
    await advance(chat)
    await finish(chat)
    await chat.page.reload()
    await goesOn(chat, chat.call.text)
  }))

test("a reply that ends between a page's load and its resume", () =>
  inBoth(async (chat) => {
    await beginStored(chat)
    let held
    await chat.page.route(/\/stream$/, (route) => (held = route))
    await chat.page.reload()
    await until(() => held)
    const reply = chat.model.finish(chat.call)
    await until(() => saved(chat)[1] === reply)
    await held.continue()
    await shows(chat.page, ["count", reply])
    await chat.page.unrouteAll()
  }))

test("Stop in another tab aborts the model, and the chat goes on", () =>
  inBoth(async (chat) => {
    await beginStored(chat)
    const tab = await openTab(chat.page)
    const partial = await advance({ ...chat, page: tab })
    await click(tab, "Stop")
    await until(() => chat.call.abortedAt)
    await shows(tab, ["count", partial])
    await tab.close()
    await showsAndSaves(chat, ["count", partial])
    await goesOn(chat, partial)
  }))

test("a Stop that fails says so", async () => {
  const [chat] = chats
  await beginStored(chat)
  await chat.page.route(/\/stream$/, (route) => route.fulfill({ status: 500 }))
  const shown = chat.page.waitForEvent("dialog").then((dialog) => dialog.accept().then(() => dialog.message()))
  await click(chat.page, "Stop")
  assert.match(await shown, /could not be stopped/)
  await chat.page.unrouteAll({ behavior: "wait" })
  await finish(chat)
})

test("the reply of a killed backend is saved by the next question, or by a reload", () =>
  inBoth(async (chat) => {
    const other = { ...chat, page: await chat.page.context().newPage() }
    await beginStored(chat)
    await beginStored(other)
    for (const each of [chat, other]) await (await advanceStored(each)).close()
    await chat.backend.kill()
    await startBackend(chat)
    for (const each of [chat, other]) assert.deepEqual(saved(each), ["count", undefined])

    await goesOn(chat, chat.call.text)

    await other.page.reload()
    await other.page.getByRole("alert").getByText("interrupted").waitFor()
    await showsAndSaves(other, ["count", other.call.text])
    await goesOn(other, other.call.text)
    await other.page.close()
  }))

// Each node takes its turn, so that the faults hit both a stream's leader and the node that a backend uses.
test("frozen nodes", async () => {
  await inBoth(beginStored)
  announceFault()
  for (const node of NODES) {
    await survives(() => signal(node, "SIGSTOP")).finally(() => signal(node, "SIGCONT"))
    await settled()
  }
  await inBoth(finish)
})

test("killed nodes", async () => {
  await inBoth(beginStored)
  for (const node of NODES) {
    await survives(() => run(killNode.replace("node-1", `node-${node}`)))
    const [, restart] = await cluster.prints(`node ${node} ended .* again:\n(.*)\n`)
    await start(restart).prints(/listening on/)
    await settled()
  }
  await inBoth(finish)
})

test("with Weir down, a chat loads, answers and saves its reply", async () => {
  for (const node of NODES) signal(node, "SIGKILL")
  await inBoth(async (chat) => {
    await chat.page.reload()
    await goesOn(chat, chat.call.text)
    assert.equal(turns(chat).at(-1).stored, 0)
  })
})

test("with Weir down, Stop still aborts the model", () =>
  inBoth(async (chat) => {
    await begin(chat)
    await click(chat.page, "Stop")
    await until(() => chat.call.abortedAt)
    await showsAndSaves(chat, ["count", chat.call.text])
  }))

test("the pages have contacted nothing but their backends", () => {
  for (const { contacted, origin } of chats) assert.deepEqual([...contacted], [origin])
})
