// The agent example and its variants, on the three nodes of "Getting started". The tests build on each other.
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { symlinkSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { before, test } from "node:test"
import { announceFault } from "../kit/node/cluster.mjs"
import { eventually } from "../kit/node/waiting.mjs"
import { recordConnections, startProxy, startPuppet } from "./agent_peers.mjs"
import { args, ask, basePort, blocks, click, home, newPage, openTab, run, start, texts, until } from "./reader.mjs"

const [, startNodes, createToken, , , killNode] = blocks("getting-started.md", "sh")
const [, exports, runWorker, runWeb] = blocks("agents.md", "sh")
const WEB_PORTS = [basePort + 23, basePort + 24]
const NEW_WEB_PORT = basePort + 5
const VARIANT_PORTS = { Python: basePort + 25, TypeScript: basePort + 26 }
const UNANSWERED = [["stop in the queue", "", "stopped"], ["expire in the queue", "", "interrupted"]]

const operator = { WEIR_ADMIN_URL: `https://127.0.0.1:${basePort + 2}`, WEIR_CA: "certs/ca.crt", WEIR_TOKEN_FILE: "operator.token" }
const contacted = recordConnections(join(home, "audit"))
const environment = {
  PYTHONPATH: `${join(home, "audit")}:${args["python-path"]}`,
  // The example must override this. Nothing listens at the address.
  LANGSMITH_TRACING: "true",
  LANGSMITH_ENDPOINT: `http://127.0.0.1:${basePort + 27}`,
}

let cluster, model, proxy, webs, worker
/** The page of the main session, and its ended turns, each as a question, a reply and a state. */
let page
const ended = []
/** A second tab. It later has a session of its own. */
let other

async function startProgram(command, ready, variables) {
  const program = start(`${exports}\nexec ${command}`, { ...environment, ...variables })
  await program.prints(ready)
  return program
}

const startWorker = (variables = model.variables) => startProgram(runWorker, /commands are available/, variables)
const startWeb = (port) => startProgram(runWeb.replace("8000", port), /Running on/)

const shows = (page, turns) => eventually(async () => assert.deepEqual(await texts(page, "article p, output"), turns.flat()))
const alerts = (page, text) => page.getByRole("alert").getByText(text).waitFor()
const shownCall = (seconds) => `\n→ wait {"seconds":${seconds}}\n`
const callFor = (last) => until(() => model.calls.find(({ messages }) => messages.at(-1).content === last))

/** Asks in the main session, and returns the model's call once the page has its first word. */
async function begin(question) {
  await ask(page, question)
  const call = await callFor(question)
  call.question = question
  await advance(call)
  return call
}

/** Lets the model say a word, and waits until the pages have exactly what it has said. */
async function advance(call, pages = [page]) {
  const turns = [...ended, [call.question, call.say(), "streaming"]]
  for (const each of pages) await shows(each, turns)
}

async function ends(turn, pages = [page]) {
  ended.push(turn)
  for (const each of pages) await shows(each, ended)
}

async function finish(call) {
  call.finish()
  await ends([call.question, call.text, "complete"])
}

/** The last messages that the model has got, in short. */
function history(call, count) {
  const inShort = ({ role, content, tool_calls, tool_call_id }) => [role, content, ...(tool_calls?.map(({ id }) => id) ?? []), tool_call_id].filter(Boolean)
  return call.messages.slice(-count).map(inShort)
}

/** The model's connection is closed only at one of its next words. */
function speakUntilAborted(call) {
  return until(() => {
    call.say()
    return call.isAborted
  })
}

async function exits(program) {
  let end
  program.ended.then((result) => (end = result))
  assert.deepEqual(await until(() => end), [0, null])
}

function query(file, sql, ...values) {
  const database = new DatabaseSync(join(home, "agent", file), { timeout: 60_000 })
  try {
    return database.prepare(sql).all(...values)
  } finally {
    database.close()
  }
}

function curl(options, name) {
  const url = `https://127.0.0.1:${basePort}/v1/stream/${name}`
  return run(`curl -fsS --cacert certs/ca.crt -H "Authorization: Bearer $(cat backend.token)" ${options} "${url}"`)
}

/** The names of the streams of a page's session. */
function repliesOf(page) {
  const session = page.url().split("/").pop()
  const turns = query("sessions.db", "SELECT id FROM turns WHERE session = ? ORDER BY number", session)
  return turns.map(({ id }) => `replies/${session}/${id}`)
}

/** Stands for the expiry of all streams of a page's session. */
async function expire(page) {
  for (const name of repliesOf(page)) await curl("-X DELETE", name)
}

before(async () => {
  symlinkSync(join(args.python, "../.."), join(home, ".venv"))
  const opening = newPage()
  cluster = start(`${startNodes} --base-port ${basePort}`)
  await cluster.prints(`weir: listening on https://127.0.0.1:${basePort + 20}`)
  await run(createToken)
  model = await startPuppet()
  proxy = await startProxy(home, WEB_PORTS)
  // The first start compiles the packages for the others.
  worker = await startWorker({})
  webs = await Promise.all(WEB_PORTS.map(startWeb))
  page = await opening
  await page.goto(proxy.origin)
})

test("the scripted model fails on request, and calls its tool in the next turn", async () => {
  await ask(page, "fail")
  await shows(page, [["fail", "This reply breaks off in the ", "failed"]])
  await ask(page, "hello")
  await page.getByText(`One moment. ${shownCall(1)}← Waited for 1 s.\nThis reply is scripted`).waitFor()
  await worker.kill()
  worker = await startWorker()
  await page.getByText("New session").click()
})

test("a request without a question, or with a bad id, is refused", async () => {
  const post = async (url, body) => (await fetch(url, { method: "POST", headers: { "Content-Type": "application/json" }, body })).status
  for (const body of ["null", "[]", "{}", `{"question":1}`, `{"question":" "}`]) {
    assert.equal(await post(`${page.url()}/turns`, body), 422, body)
  }
  assert.equal(await post(`${proxy.origin}/sessions/other/turns`, `{"question":"a"}`), 404)
})

test("a reply with a tool call is complete, and markup stays text", async () => {
  const first = await begin("<b>Grüße</b> &amp; 🌊")
  assert.deepEqual(first.tools.map((tool) => tool.function.name), ["wait"])
  first.say("<i>é</i>")
  first.callWait("call-1", 0)
  const second = await callFor("Waited for 0 s.")
  second.say()
  second.finish()
  await ends([first.question, `${first.text}${shownCall(0)}← Waited for 0 s.\n${second.text}`, "complete"])
})

test("a reload, a second tab, a second question, and Stop from the other tab", async () => {
  other = await openTab(page)
  await shows(other, ended)
  const call = await begin("stop me")
  assert.deepEqual(history(call, 9), [
    ["user", ended[0][0]],
    ["assistant", "0 <i>é</i>", "call-1"],
    ["tool", "Waited for 0 s.", "call-1"],
    ["assistant", "0 "],
    ["user", "stop me"],
  ])
  call.say()
  await page.reload()
  await advance(call)

  await ask(other, "too early")
  await alerts(other, "Wait for the last reply")
  await advance(call, [page, other])

  await click(other, "Stop")
  await ends([call.question, call.text, "stopped"], [page, other])
  await other.goto(proxy.origin)
  await speakUntilAborted(call)
})

test("the session goes on after a stopped and a failed turn", async () => {
  const failing = await begin("fail now")
  failing.fail()
  await ends([failing.question, failing.text, "failed"])
  const call = await begin("after the failure")
  const earlier = ended.slice(-2).flatMap(([question, reply]) => [["user", question], ["assistant", reply]])
  assert.deepEqual(history(call, 5), [...earlier, ["user", call.question]])
  await finish(call)
})

// Each node takes its turn, so that the faults hit both the stream's leader and the nodes that the processes use.
test("killed nodes", async () => {
  const call = await begin("outlive the nodes")
  announceFault()
  for (const node of [1, 2, 3]) {
    const speaking = setInterval(() => call.say(), 20)
    await run(killNode.replace("node-1", `node-${node}`)).finally(() => clearInterval(speaking))
    await advance(call)
    const [, restart] = await cluster.prints(`node ${node} ended .* again:\n(.*)\n`)
    await start(restart).prints(/listening on/)
    await run("weir cluster status --wait --nodes 3", operator)
  }
  await finish(call)
})

test("a deploy replaces the web processes and the worker during a reply", async () => {
  const call = await begin("outlive the deploy")
  const seen = call.text

  // They start first, so that a busy machine cannot use up the time limits of the page and the old worker.
  const [newWorker] = await Promise.all([startWorker(), startWeb(NEW_WEB_PORT)])
  const refusal = page.waitForResponse((response) => response.status() === 502)
  for (const web of webs) web.signal("SIGTERM")
  await refusal
  call.say()
  await shows(page, [...ended, [call.question, seen, "reconnecting"]])

  proxy.ports = [NEW_WEB_PORT]
  await advance(call)

  proxy.cut()
  await advance(call)
  assert.ok(proxy.log.at(-1).lastEventId)

  worker.signal("SIGTERM")
  await worker.prints(/Shutting down gracefully/)
  await advance(call)
  await finish(call)
  await exits(worker)
  worker = newWorker
})

// The variants' tests run while the writer timeout passes.
test("the worker is killed during a tool call, and further jobs wait", async () => {
  const call = await begin("outlive the worker")
  call.callWait("call-2", 600)
  await shows(page, [...ended, [call.question, call.text + shownCall(600), "streaming"]])
  await worker.kill()

  await ask(other, "stop in the queue")
  await click(other, "Stop")
  await shows(other, UNANSWERED.slice(0, 1))
  await ask(other, "expire in the queue")
  await shows(other, [UNANSWERED[0], ["expire in the queue", "", "waiting"]])
  await expire(other)
  await other.reload()
  await shows(other, UNANSWERED)
  await ask(other, "patient")
  await shows(other, [...UNANSWERED, ["patient", "", "waiting"]])
  // This stream is closed when the last job has waited for longer than its writer timeout.
  const [timeout] = (await curl("-I", repliesOf(other).at(-1))).match(/weir-writer-timeout: \d+/i)
  await curl(`-X PUT -H "${timeout}"`, "replies/timer")
})

for (const [language, port] of Object.entries(VARIANT_PORTS)) {
  test(`${language} answers straight from the request, and its page resumes and stops`, async () => {
    const CODE = `import { serve } from "@hono/node-server"
      import { app } from "./agent/variants/routes.ts"
      serve({ fetch: app.fetch, hostname: "127.0.0.1", port: ${port} }, () => console.log("Running on"))`
    const command = language === "Python" ? runWeb.replace("agent/web", "agent/variants/routes").replace("8000", port) : `node --input-type=module -e "$CODE"`
    await startProgram(command, /Running on/, { ...model.variables, CODE, NODE_EXTRA_CA_CERTS: "certs/ca.crt" })
    const own = await startProxy(home, [port])
    const tab = await page.context().newPage()
    await tab.goto(`${own.origin}/agent/static/page.js`)
    await tab.addScriptTag({ path: join(home, "node_modules/weir-client/dist/weir-page.js") })

    async function post(question) {
      const url = `${own.origin}/replies/${randomUUID()}`
      await tab.evaluate(([url, question]) => {
        const reply = (window.reply = { text: "" })
        window.WeirPage.ask(url, { body: { question }, onEvent: (event) => (reply.text += event.text) }).ended.then((state) => (reply.state = state))
      }, [url, `${language}: ${question}`])
      return { url, call: await callFor(`${language}: ${question}`) }
    }
    const has = (expected) => eventually(async () => assert.deepEqual(await tab.evaluate(() => window.reply), expected))

    const resumed = await post("resume")
    await has({ text: resumed.call.say("a\n\n\u2028🌊") })
    own.cut()
    await has({ text: resumed.call.say() })
    assert.equal(own.log.at(-1).method, "GET")
    resumed.call.finish()
    await has({ text: resumed.call.text, state: "complete" })

    const stopped = await post("stop")
    await has({ text: stopped.call.say() })
    assert.equal((await fetch(stopped.url, { method: "DELETE" })).status, 204)
    await has({ text: stopped.call.text, state: "stopped" })
    await speakUntilAborted(stopped.call)

    const failed = await post("fail")
    await has({ text: failed.call.say() })
    failed.call.fail()
    await has({ text: failed.call.text, state: "failed" })
  })
}

test("the killed worker's reply is interrupted, and only the waiting job starts an agent, once", async () => {
  await ends(["outlive the worker", `0 ${shownCall(600)}`, "interrupted"])
  await until(async () => /stream-closed: true/i.test(await curl("-i", "replies/timer?offset=now&live=long-poll")))
  await shows(other, [...UNANSWERED, ["patient", "", "waiting"]])
  const callCount = model.calls.length
  // The queue delivers each job twice.
  query("queue.db", "INSERT INTO task (queue, data, priority) SELECT queue, data, priority FROM task")
  worker = await startWorker()
  const call = await callFor("patient")
  await worker.prints(/Another attempt has begun/)
  call.say()
  call.finish()
  await shows(other, [...UNANSWERED, ["patient", call.text, "complete"]])
  await until(() => worker.output.match(/ executed in /g)?.length >= 6)
  assert.equal(model.calls.length, callCount + 1)
  // The page has sent no request that would have saved it.
  assert.equal(query("sessions.db", "SELECT state FROM turns WHERE question = 'patient'")[0].state, "complete")
})

test("the next question gets a result for the tool call, and a worker that cannot wait interrupts its reply", async () => {
  const call = await begin("after the kill")
  const [question, assistant, [role, result, id]] = history(call, 4)
  assert.deepEqual([question, assistant, role, id], [["user", "outlive the worker"], ["assistant", "0 ", "call-2"], "tool", "call-2"])
  assert.match(result, /may or may not/)
  // The silent model keeps the worker alive, so no writer timeout could end this reply.
  worker.signal("SIGINT")
  await ends([call.question, call.text, "interrupted"])
  await speakUntilAborted(call)
  await exits(worker)
})

test("the session outlives its streams", async () => {
  // This saves the last reply, for which its worker has had no time.
  await page.reload()
  await shows(page, ended)
  await expire(page)
  await page.reload()
  await shows(page, ended)
})

test("all web processes have served, no page reconnects after an end, and Python has contacted nothing else", () => {
  const reads = proxy.log.filter(({ method, url }) => method === "GET" && url.includes("/reply"))
  assert.deepEqual(new Set(reads.filter(({ status }) => status === 200).map(({ port }) => port)), new Set([...WEB_PORTS, NEW_WEB_PORT]))
  assert.deepEqual(reads.filter(({ status }) => status === 204), [])
  const others = contacted()
  assert.ok(others.delete(`127.0.0.1:${model.port}`))
  for (const node of [0, 10, 20]) others.delete(`127.0.0.1:${basePort + node}`)
  assert.deepEqual(others, new Set())
})
