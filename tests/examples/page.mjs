// The recipes' page in a real browser, on a link that fails as a phone's does. `--browser` names a Firefox in place of Chromium.
import assert from "node:assert/strict"
import { mkdirSync, symlinkSync } from "node:fs"
import { createServer, request as forward } from "node:http"
import { join } from "node:path"
import { json } from "node:stream/consumers"
import { before, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { listen } from "../kit/node/ports.mjs"
import { eventually } from "../kit/node/waiting.mjs"
import { args, basePort, home, newPage, start, until } from "./reader.mjs"

const OFFLINE_MS = 120_000
const WORDS = Array.from({ length: 60 }, (_, index) => index).join(" ")

/** Has the page in a frame, and runs the test's code there. So it needs no driver, and works in any browser. */
const REMOTE_CONTROL = `<iframe src="/"></iframe><script type="module">
  for (let result = null; ; ) {
    const code = await (await fetch("/control", { method: "POST", body: JSON.stringify(result) })).text()
    try { result = frames[0].eval(code) ?? null } catch { result = null }
  }
</script>`

const link = { port: basePort + 10, isDown: false, open: new Set() }
/** The browser's request for the next code, and the function that takes the last one's result. */
let waiting, takeResult
let backend

async function handle(request, response) {
  if (request.url === "/control" && request.method === "GET") return response.setHeader("content-type", "text/html").end(REMOTE_CONTROL)
  if (request.url === "/control") {
    const result = await json(request)
    waiting = response
    return takeResult?.(result)
  }
  if (link.isDown) return response.destroy()
  const { method, url: path, headers } = request
  const upstream = forward({ host: "127.0.0.1", port: link.port, method, path, headers, agent: false }, (answer) => {
    const pair = { answer, response }
    link.open.add(pair)
    answer.on("error", () => link.open.has(pair) && response.destroy())
    answer.pipe(response.writeHead(answer.statusCode, answer.headers))
    response.on("close", () => link.open.delete(pair))
  })
  upstream.on("error", () => response.headersSent || response.writeHead(502).end())
  response.on("close", () => upstream.destroy())
  request.pipe(upstream)
}

async function inPage(code) {
  const response = await until(() => waiting)
  waiting = undefined
  return new Promise((resolve) => {
    takeResult = resolve
    response.end(code)
  })
}

const shown = () => inPage("[answer.textContent, progress.value]")
const hasState = (state) => until(async () => (await shown())?.[1] === state)
const isComplete = () => eventually(async () => assert.deepEqual(await shown(), [`${WORDS} `, "complete"]))

async function begin() {
  await until(() => inPage("Boolean(form.onsubmit)"))
  await inPage(`question.value = "${WORDS}"; form.requestSubmit()`)
  await hasState("streaming")
}

async function startBackend(PORT) {
  const program = start("exec node recipes/express.ts", { NODE_URLS: `http://127.0.0.1:${basePort}`, PORT })
  await program.prints(/Running on/)
  return program
}

before(async () => {
  symlinkSync(join(args.recipes, "node_modules"), join(home, "recipes/node_modules"))
  await start(`weir dev --listen 127.0.0.1:${basePort} --admin-listen 127.0.0.1:0`).prints(/listening on/)
  backend = await startBackend(link.port)
  const url = `http://127.0.0.1:${await listen(createServer((...exchange) => handle(...exchange).catch(() => {})))}/control`
  if (!args.browser) return (await newPage()).goto(url, { waitUntil: "commit" })
  mkdirSync(join(home, "profile"))
  start(`exec "${args.browser}" --headless --no-remote --profile profile ${url}`)
})

test("a reload", async () => {
  await begin()
  await inPage("window.isOld = true; location.reload()")
  await until(() => inPage("!window.isOld"))
  await isComplete()
})

test("a connection that dies silently", async () => {
  await begin()
  for (const { answer } of link.open) answer.unpipe().resume()
  link.open.clear()
  await isComplete()
})

test("a deploy", async () => {
  const next = await startBackend(link.port + 1)
  await begin()
  backend.signal("SIGTERM")
  for (const { response } of link.open) response.destroy()
  await hasState("reconnecting")
  link.port++
  await isComplete()
  assert.deepEqual(await backend.ended, [0, null])
  backend = next
})

test("two minutes offline", async () => {
  await begin()
  link.isDown = true
  for (const { response } of link.open) response.destroy()
  await hasState("reconnecting")
  await sleep(OFFLINE_MS)
  assert.equal((await shown())[1], "reconnecting")
  link.isDown = false
  await isComplete()
})
