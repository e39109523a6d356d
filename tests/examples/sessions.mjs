// sessions.md on a plain `weir dev`. The tests build on each other.
import assert from "node:assert/strict"
import { cpSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { before, test } from "node:test"
import { ask, basePort, blocks, docs, home, openChat, openTab, run, shows, start, texts, until } from "./reader.mjs"
import { isIdle, scriptedAnswer } from "./workers.mjs"

const [, startAll] = blocks("sessions.md", "sh")
const [startWorker, startSidebar, startPage] = startAll.replaceAll(".venv/bin/python", `"$PYTHON"`).split("\n")
const node = `http://127.0.0.1:${basePort}`

let page, worker

const launch = (command, variables) => start(`${command} ${node}`, { LEASE_SECONDS: 3, ...variables })
const launchWorker = (WORKER) => launch(startWorker, { WORKER })
const sessionOf = (tab) => new URL(tab.url()).pathname.replace("/chats", "sessions")
const eventsOf = async (tab) => (await fetch(`${node}/v1/stream/${sessionOf(tab)}`)).json()
const sidebarShows = (expected) => until(async () => (await texts(page, "nav a")).join() === expected.join())
const isAnswering = (name) => until(async () => (await texts(page)).at(-1) === `${name}: `)

/** Lets a worker's model finish its answer to a question. */
const finish = (name, question) => writeFileSync(join(home, `${name}-${question}`), "")

async function newSession() {
  await page.goto(new URL("/", page.url()).href)
}

before(async () => {
  await start(`weir dev --listen 127.0.0.1:${basePort} --admin-listen 127.0.0.1:0`).prints(/listening on/)
  launch(startSidebar)
  page = await openChat(launch(startPage, { PORT: 0 }))
})

test("the worker has as many lines as the guide says, and at most 14", () => {
  const lines = readFileSync(join(home, "sessions/worker.py"), "utf8").match(/^.+$/gm).length
  assert.ok(lines <= 14)
  assert.match(readFileSync(new URL("sessions.md", docs), "utf8"), new RegExp(` has ${lines} lines`))
})

test("a question waits for a worker, refuses a second one, and gets the scripted answer", async () => {
  await ask(page, "first")
  await sidebarShows(["waiting: first"])
  const refused = page.waitForEvent("dialog").then((dialog) => dialog.dismiss().then(() => dialog.message()))
  await ask(page, "too early")
  assert.match(await refused, /The last answer has not ended/)
  worker = launch(startWorker)
  await shows(page, ["first", scriptedAnswer("first")])
  await sidebarShows(["done: first"])
})

test("a long turn holds up no other session, and outlasts a reload and SIGTERM", async () => {
  worker.signal("SIGTERM")
  await worker.ended
  cpSync(new URL("gated_model.py", import.meta.url), join(home, "sessions/model.py"))
  worker = launchWorker("a")
  await newSession()
  await ask(page, "long")
  await isAnswering("a")

  const other = await openTab(page)
  await other.getByText("New session").click()
  await other.waitForURL((url) => url.href !== page.url())
  finish("a", "short")
  await ask(other, "short")
  await shows(other, ["short", "a: [short]"])
  await other.close()
  await sidebarShows(["done: short", "answering: long", "done: first"])

  worker.signal("SIGTERM")
  await page.reload()
  await isAnswering("a")
  finish("a", "long")
  await shows(page, ["long", "a: [long]"])
  assert.deepEqual(await worker.ended, [0, null])
})

test("after a kill, another worker answers once", async () => {
  worker = launchWorker("b")
  await newSession()
  await ask(page, "kill")
  await isAnswering("b")
  await worker.kill()
  finish("c", "kill")
  worker = launchWorker("c")
  await shows(page, ["kill", "c: [kill]"])
  await until(() => isIdle("agent"))
  assert.equal((await eventsOf(page)).filter(({ type }) => type === "end").length, 1)
})

test("a frozen worker writes nothing once another has taken over", async () => {
  await ask(page, "freeze")
  await isAnswering("c")
  const frozen = worker
  frozen.signal("SIGSTOP")
  worker = launchWorker("d")
  await isAnswering("d")

  finish("c", "freeze")
  frozen.signal("SIGCONT")
  await frozen.prints(/finishing freeze/)
  // It exits only when its handler has returned, and so has tried to write.
  frozen.signal("SIGTERM")
  await frozen.ended
  const events = await eventsOf(page)
  const sinceQuestion = events.slice(events.findLastIndex(({ type }) => type === "question") + 1)
  assert.deepEqual(sinceQuestion.filter(({ type, text }) => type !== "start" && !["c: ", "d: "].includes(text)), [])

  finish("d", "freeze")
  await shows(page, ["kill", "c: [kill]", "freeze", "d: [kill, c: [kill], freeze]"])
})

test("questions that come again get no second answer", async () => {
  const events = await eventsOf(page)
  await worker.kill()
  await run("weir subscription delete agent", { WEIR_URL: node })
  worker = launchWorker("d")
  await until(() => isIdle("agent"))
  assert.deepEqual(await eventsOf(page), events)
})

test("a branch has the history up to its answer, and leaves the source alone", async () => {
  const source = await openTab(page)
  const events = await eventsOf(source)
  await page.getByRole("button", { name: "Branch from here" }).first().click()
  await page.waitForURL((url) => url.href !== source.url())
  await shows(page, ["kill", "c: [kill]"])
  finish("d", "branch")
  await ask(page, "branch")
  await shows(page, ["kill", "c: [kill]", "branch", "d: [kill, c: [kill], branch]"])
  assert.deepEqual(await eventsOf(source), events)
  await sidebarShows(["done: branch", "done: freeze", "done: short", "done: long", "done: first"])
})

test("a deleted session leaves the sidebar", async () => {
  assert.ok((await fetch(`${node}/v1/stream/${sessionOf(page)}`, { method: "DELETE" })).ok)
  await sidebarShows(["done: freeze", "done: short", "done: long", "done: first"])
  await shows(page, [])
})
