// The recipes for web frameworks, each started by the manual's command, and used through the page client or AG-UI's own.
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs"
import { request } from "node:http"
import { createRequire } from "node:module"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { before, test } from "node:test"
import { eventually } from "../kit/node/waiting.mjs"
import { startProxy } from "./agent_peers.mjs"
import { args, basePort, blocks, home, newPage, run, start, texts, until } from "./reader.mjs"

const recipes = join(home, "recipes")
const [, migrate, express, fastify, bullmq, gunicorn, uvicorn, queued, celery] = blocks("frameworks.md", "sh")
const [setUp] = migrate.split("\n")
const { ask, follow } = await import(join(home, "node_modules/weir-client/dist/page/index.js"))
const { runToEnd } = await import(join(recipes, "ag-ui-page.js"))
const { HttpAgent } = createRequire(join(args["ag-ui"], "package.json"))("@ag-ui/client")

const [PORT, NEXT_PORT, REDIS_PORT, FULL_REDIS_PORT] = [basePort + 10, basePort + 11, basePort + 12, basePort + 13]
const variables = { NODE_URLS: `http://127.0.0.1:${basePort}`, REDIS_URL: `redis://127.0.0.1:${REDIS_PORT}`, C_FORCE_ROOT: "1" }
const words = (count) => Array.from({ length: count }, (_, index) => index).join(" ")
const SERVING = /Running on|Booting worker|Uvicorn running|Starting development server|Waiting for jobs|ready\./

async function startProgram(command, port, more) {
  const own = command.replace("3000", port).replace(/^(\w+=\S+ )?/, "$1exec ")
  const program = start(`cd recipes\n${setUp}\n${own}`, { ...variables, PORT: port, PYTHONUNBUFFERED: "1", ...more })
  await program.prints(SERVING)
  if (port) await until(() => fetch(`http://127.0.0.1:${port}/`).then(() => true, () => false))
  return program
}

/** Opens a reply, and collects its text. */
function show(open, url, question) {
  const page = { text: "", grows: (length = page.text.length) => until(() => page.text.length > length) }
  page.reply = open(url, { body: { question }, onEvent: ({ text }) => (page.text += text) })
  return page
}

function savedByDjango(id) {
  const database = new DatabaseSync(join(recipes, "project/answers.db"), { timeout: 60_000 })
  try {
    return database.prepare("SELECT state FROM project_answer WHERE name = ?").all(`replies/${id}`).map(({ state }) => state)
  } finally {
    database.close()
  }
}

before(async () => {
  symlinkSync(join(args.recipes, "node_modules"), join(recipes, "node_modules"))
  mkdirSync(join(home, ".venv/bin"), { recursive: true })
  for (const [name, module] of [["python", ""], ...["gunicorn", "uvicorn", "celery"].map((name) => [name, `-m ${name}`])]) {
    writeFileSync(join(home, ".venv/bin", name), `#!/bin/sh\nexec "$PYTHON" ${module} "$@"\n`, { mode: 0o755 })
  }
  await start(`weir dev --listen 127.0.0.1:${basePort} --admin-listen 127.0.0.1:0`).prints(/listening on/)
  await start(`redis-server --bind 127.0.0.1 --port ${REDIS_PORT} --save ''`).prints(/Ready to accept/)
  await run(`cd recipes\n${migrate}`)
})

test("the TypeScript recipes have the right types", () => run("node_modules/.bin/tsc --project recipes"))

const RECIPES = [
  { title: "Express", web: express },
  { title: "Fastify and BullMQ", web: fastify, worker: bullmq },
  { title: "Django under Gunicorn", web: gunicorn },
  { title: "Django under Uvicorn", web: uvicorn },
  { title: "Django and Celery", web: queued, worker: celery },
]

for (const { title, web, worker } of RECIPES) {
  test(`${title}: a reply survives a lost connection and a deploy, can be stopped, and is saved`, async (context) => {
    const startAll = (port) => Promise.all([startProgram(web, port), ...(worker ? [startProgram(worker)] : [])])
    const old = await startAll(PORT)
    const programs = [...old]
    context.after(() => Promise.all(programs.map((program) => program.kill())))
    const proxy = await startProxy(home, [PORT])
    const [whole, stopped, deployed, refused] = [1, 2, 3, 4].map(() => randomUUID())
    const urlOf = (id) => `${proxy.origin}/replies/${id}`
    const savedByNode = (id) => programs.flatMap(({ output }) => [...output.matchAll(`Saved replies/${id} as (\\w+)`)].map((match) => match[1]))
    const isSaved = (id, state) => eventually(() => assert.deepEqual([...savedByNode(id), ...savedByDjango(id)], [state]))
    assert.match(await (await fetch(`${proxy.origin}/weir-page.js`)).text(), /var WeirPage/)

    const first = show(ask, urlOf(whole), words(20))
    await first.grows()
    proxy.cut()
    assert.deepEqual([await first.reply.ended, first.text], ["complete", `${words(20)} `])
    await assert.rejects(show(ask, urlOf(whole), "another question").reply.ended, { name: "ReplyError" })
    await isSaved(whole, "complete")
    const { headers } = await fetch(urlOf(whole))
    assert.deepEqual(["content-type", "x-accel-buffering"].map((name) => headers.get(name)), ["text/event-stream", "no"])

    const second = show(ask, urlOf(stopped), words(1000))
    await second.grows()
    // A browser repeats a question by itself if a connection that it reuses is reset.
    const repeated = show(ask, urlOf(stopped), words(1000))
    await repeated.grows()
    await second.reply.stop()
    assert.deepEqual([await second.reply.ended, await repeated.reply.ended], ["stopped", "stopped"])
    await isSaved(stopped, "stopped")
    if (worker) assert.equal(await show(ask, urlOf(refused), " ").reply.ended, "failed")

    // The page has left the old backend, which therefore has no open response that it would wait for.
    programs.push(await startProgram(web, NEXT_PORT))
    const third = show(ask, urlOf(deployed), words(50))
    await third.grows()
    third.reply.close()
    proxy.ports = [NEXT_PORT]
    for (const program of old) program.signal("SIGTERM", { withChildren: false })
    const reloaded = show(follow, urlOf(deployed))
    assert.deepEqual([await reloaded.reply.ended, reloaded.text], ["complete", `${words(50)} `])
    await Promise.all(old.map(({ ended }) => ended))
    await isSaved(deployed, "complete")
  })
}

test("Gunicorn stops listening at once, and drains although a page keeps reading", async (context) => {
  const [old, next] = await Promise.all([startProgram(gunicorn, PORT), startProgram(gunicorn, NEXT_PORT)])
  context.after(() => Promise.all([old.kill(), next.kill()]))
  const id = randomUUID()
  const page = show(ask, `http://127.0.0.1:${PORT}/replies/${id}`, words(5000))
  await page.grows()
  old.signal("SIGTERM", { withChildren: false })
  // A connection that the worker accepts and never serves would be reset, and its question lost.
  const tryRequest = () => fetch(`http://127.0.0.1:${PORT}/`).then(() => undefined, (error) => error.cause?.code)
  await until(async () => (await tryRequest()) === "ECONNREFUSED")
  assert.equal(page.reply.state, "streaming")
  await fetch(`http://127.0.0.1:${NEXT_PORT}/replies/${id}`, { method: "DELETE" })
  await old.ended
  page.reply.close()
  assert.equal(savedByDjango(id).length, 1)
})

test("Fastify finishes a request that is under way at a deploy", async (context) => {
  const backend = await startProgram(fastify, PORT)
  context.after(() => backend.kill())
  const headers = { "content-type": "application/json", expect: "100-continue" }
  const question = request(`http://127.0.0.1:${PORT}/replies/${randomUUID()}`, { method: "POST", headers })
  await once(question, "continue")
  backend.signal("SIGTERM", { withChildren: false })
  await until(() => fetch(`http://127.0.0.1:${PORT}/`).then(() => false, () => true))
  const [response] = await once(question.end(`{"question":"a"}`), "response")
  assert.equal(response.resume().statusCode, 202)
  await backend.ended
})

test("a question that cannot be queued fails its reply", async (context) => {
  // This Redis refuses every write.
  const redis = start(`exec redis-server --bind 127.0.0.1 --port ${FULL_REDIS_PORT} --save '' --min-replicas-to-write 1`)
  context.after(() => redis.kill())
  await redis.prints(/Ready to accept/)
  for (const web of [fastify, queued]) {
    const backend = await startProgram(web, PORT, { REDIS_URL: `redis://127.0.0.1:${FULL_REDIS_PORT}` })
    context.after(() => backend.kill())
    const url = `http://127.0.0.1:${PORT}/replies/${randomUUID()}`
    await assert.rejects(show(ask, url, "a").reply.ended, { status: 500 })
    assert.equal(await show(follow, url).reply.ended, "failed")
    await backend.kill()
  }
})

test("a repeated job saves what the first attempt has stored", async (context) => {
  const { Weir } = await import(join(home, "node_modules/weir-client/dist/index.js"))
  const { replies } = new Weir({ nodes: variables.NODE_URLS })
  const [inNode, inDjango] = [randomUUID(), randomUUID()]
  for (const id of [inNode, inDjango]) {
    await replies.reserve(`replies/${id}`)
    await replies.write(`replies/${id}`, () => [{ text: "a" }])
  }
  const [worker, other] = await Promise.all([startProgram(bullmq), startProgram(celery)])
  context.after(() => Promise.all([worker.kill(), other.kill()]))
  const { Queue } = createRequire(join(recipes, "package.json"))("bullmq")
  const queue = new Queue("questions", { connection: { url: variables.REDIS_URL } })
  await queue.add("answer", { name: `replies/${inNode}`, question: "b" })
  await queue.close()
  await worker.prints(new RegExp(`Saved replies/${inNode} as complete, with 1 events`))
  const repeat = `from project.tasks import answer; answer.delay(name='replies/${inDjango}', question='b')`
  await start(`cd recipes\n${setUp}\npython -c "${repeat}"`, variables).ended
  await eventually(() => assert.deepEqual(savedByDjango(inDjango), ["complete"]))
})

test("with Django, a worker's thread saves its reply after the main thread has ended", async () => {
  const id = randomUUID()
  const job = `weir.replies.write(name, lambda: run_model('a b c'), on_finish=lambda reply: save(name, reply))`
  const code = `import django, threading; django.setup(); from project.blocking_views import *; name = 'replies/${id}'
weir.replies.reserve(name); threading.Thread(target=lambda: print('ended as', ${job})).start()`
  const program = start(`cd recipes\n${setUp}\npython -c "${code}"`, variables)
  await program.ended
  assert.match(program.output, /ended as complete/)
  assert.deepEqual(savedByDjango(id), ["complete"])
})

test("outside a request, a reply leaves its caller's connection alone, and write refuses a transaction", async () => {
  const code = `import django; django.setup(); from project.blocking_views import *; from django.db import connection, transaction
Answer.objects.count(); before = connection.connection; list(weir.replies.begin('replies/${randomUUID()}', list).body)
print('is kept:', connection.connection is before); transaction.atomic(weir.replies.write)('a', list, on_finish=print)`
  const program = start(`cd recipes\n${setUp}\npython -c "${code}"`, variables)
  await program.ended
  assert.match(program.output, /is kept: True/)
  assert.match(program.output, /call write outside of Django's transaction/)
})

test("after a rollback, the model has the whole wait for the commit, and the callbacks do not wait again", async () => {
  const code = `import django; django.setup(); from project.blocking_views import *; from django.db import transaction
import threading; from weir_client._threads import Threads; commit = threading.Event(); Threads.new_event = lambda _: commit
commit.wait = lambda seconds: print('waits:', 0 if commit.is_set() else seconds)
with transaction.atomic():
    weir.replies.begin('replies/${randomUUID()}', lambda: [1], on_finish=lambda reply: print('ended:', reply.state))
    transaction.set_rollback(True)
weir.replies.drain()`
  const program = start(`cd recipes\n${setUp}\npython -c "${code}"`, variables)
  await program.ended
  assert.match(program.output, /waits: 10\s+waits: 0\s+ended: complete/)
})

test("React shows a reply once, although its strict mode runs each effect twice", async (context) => {
  const backend = await startProgram(express, PORT)
  context.after(() => backend.kill())
  const url = `http://127.0.0.1:${PORT}/replies/${randomUUID()}`
  const code = `import { StrictMode } from "react"; import { createRoot } from "react-dom/client"; import { Answer } from "./answer.tsx"
    createRoot(document.body.appendChild(document.createElement("main"))).render(<StrictMode><Answer url="${url}" /></StrictMode>)`
  writeFileSync(join(recipes, "root.tsx"), code)
  await run("node_modules/.bin/esbuild recipes/root.tsx --bundle --jsx=automatic --outfile=recipes/root.js")
  const page = await newPage()
  await page.goto(`http://127.0.0.1:${PORT}`)
  await page.addScriptTag({ path: join(recipes, "root.js") })
  show(ask, url, words(10))
  await eventually(async () => assert.deepEqual(await texts(page, "article p, article output"), [`${words(10)} `, "complete"]))
})

test("Django's ORM works in models and callbacks, which return their connections and continue the trace", async (context) => {
  for (const [server, routes] of [[gunicorn, "blocking"], [uvicorn, "async"]]) {
    const probe = new URL("django_probe", import.meta.url).pathname
    const command = server.replace(/^ROUTES=\S+ /, "")
    const more = { PYTHONPATH: `${probe}:${args["python-path"]}`, ROUTES: "probe", VIEWS: routes }
    const backend = await startProgram(`DJANGO_SETTINGS_MODULE=probe_settings ${command}`, PORT, more)
    context.after(() => backend.kill())
    for (let count = 0; count < 3; count++) {
      const page = show(ask, `http://127.0.0.1:${PORT}/replies/${randomUUID()}`, "a b")
      assert.deepEqual([await page.reply.ended, page.text], ["complete", "traced "])
    }
    const report = async () => (await fetch(`http://127.0.0.1:${PORT}/report`)).json()
    // This page waits for a reply that never begins, until the backend is killed.
    fetch(`http://127.0.0.1:${PORT}/wait/${randomUUID()}`).catch(() => {})
    await eventually(async () => assert.deepEqual(await report(), { open_connections: 0, traced_callbacks: 3, waiting: 1 }))
    await backend.kill()
  }
})

test("the wrong client for Django's server says which is right", async (context) => {
  const cases = [
    ["ROUTES=project.async_views python -m django runserver --noreload 127.0.0.1:3000", /use the blocking client Weir/, 500],
    [uvicorn.replace("async_views", "blocking_views"), /use AsyncWeir in an async view/, 200],
  ]
  for (const [command, advice, status] of cases) {
    const backend = await startProgram(command, PORT)
    context.after(() => backend.kill())
    const response = await fetch(`http://127.0.0.1:${PORT}/replies/${randomUUID()}`, { method: "POST", body: `{"question":"a b"}` })
    assert.equal(response.status, status)
    await backend.prints(advice)
    await backend.kill()
  }
})

test("AG-UI's own client gets one end for each run, an approval, and a run again after a lost connection", async (context) => {
  const backend = await startProgram(blocks("agents.md", "sh").at(-1), PORT)
  context.after(() => backend.kill())
  const proxy = await startProxy(home, [PORT])
  const newAgent = (content) => new HttpAgent({ url: `${proxy.origin}/ag-ui`, initialMessages: [{ id: "1", role: "user", content }] })
  const lastText = (agent) => (agent.messages.at(-1).role === "assistant" ? agent.messages.at(-1).content : undefined)
  async function endsOf(agent, parameters, silenceMs) {
    const ends = []
    const subscriber = { onRunFinishedEvent: ({ outcome }) => void ends.push(outcome), onRunErrorEvent: () => void ends.push("error") }
    await runToEnd(agent, { runId: randomUUID(), ...parameters }, subscriber, silenceMs)
    return ends
  }

  const cut = newAgent(words(20))
  const ends = endsOf(cut)
  await until(() => lastText(cut))
  proxy.cut()
  assert.deepEqual([await ends, cut.messages.map(({ content }) => content)], [["success"], [words(20), `${words(20)} `]])
  assert.deepEqual(await endsOf(newAgent("please fail")), ["error"])

  const silent = newAgent(words(10))
  let connections = 0
  silent.fetch = async (url, init) => {
    const response = await fetch(url, init)
    if (connections++) return response
    const start = (controller) => init.signal.addEventListener("abort", () => controller.error(init.signal.reason))
    return new Response(new ReadableStream({ start }), response)
  }
  assert.deepEqual([await endsOf(silent, {}, 5000), lastText(silent)], [["success"], `${words(10)} `])

  const [runId, forwardedProps] = [randomUUID(), { reconnect: true }]
  const [asking, reloaded] = [newAgent("order"), newAgent("order")]
  assert.deepEqual([await endsOf(asking, { runId }), await endsOf(reloaded, { runId, forwardedProps })], [["interrupt"], ["interrupt"]])
  await assert.rejects(endsOf(newAgent("another question"), { runId }), /500/)
  // This stands for a run that has expired.
  assert.deepEqual(await endsOf(newAgent("order"), { forwardedProps }), ["error"])
  const resume = [{ interruptId: reloaded.pendingInterrupts[0].id, status: "resolved", payload: { approved: true } }]
  assert.deepEqual([await endsOf(reloaded, { resume }), lastText(reloaded)], [["success"], "The tea is ordered. "])

  for (const isEarly of [true, false]) {
    const [agent, runId] = [newAgent(words(1000)), randomUUID()]
    const stop = () => fetch(`${proxy.origin}/ag-ui/${runId}`, { method: "DELETE" })
    if (isEarly) await stop()
    const ends = endsOf(agent, { runId })
    if (!isEarly) await until(() => lastText(agent)).then(stop)
    assert.deepEqual(await ends, ["cancelled"])
    // After a reload, the agent may have another thread's id.
    assert.deepEqual(await endsOf(newAgent(words(1000)), { runId, forwardedProps }), ["cancelled"])
  }
})

/** An agent whose backend always responds with these events. */
function agentFor(events) {
  const agent = new HttpAgent({ url: "/ag-ui" })
  const body = events.map((event) => `data: ${JSON.stringify(event)}\n\n`).join("")
  agent.fetch = async () => new Response(body, { headers: { "content-type": "text/event-stream" } })
  return agent
}

test("AG-UI's own client accepts a stop while subagents run", async () => {
  const started = (subagentRunId) => ({ type: "SUBAGENT_STARTED", subagentRunId, name: "researcher" })
  const events = [
    { type: "RUN_STARTED", threadId: "t", runId: "r" },
    { type: "STEP_STARTED", stepName: "plan", subagentRunId: null },
    { type: "STEP_FINISHED", stepName: "plan" },
    { type: "STEP_STARTED", stepName: "think" },
    ...["done", "failed", "running"].map(started),
    { type: "STEP_STARTED", stepName: "think", subagentRunId: "done" },
    { type: "STEP_FINISHED", stepName: "think", subagentRunId: "done" },
    { type: "SUBAGENT_FINISHED", subagentRunId: "done" },
    { type: "SUBAGENT_ERROR", subagentRunId: "failed", message: "It has failed." },
    { type: "STEP_STARTED", stepName: "think", subagentRunId: "running" },
    { type: "TEXT_MESSAGE_START", messageId: "m", role: "assistant", subagentRunId: "running" },
  ]
  const code = `import json, os, types; from ag_ui_events import Run; run = Run(types.SimpleNamespace(thread_id='t', run_id='r'))
print('sent:', json.dumps([*(sent for event in json.loads(os.environ['EVENTS']) for sent in run.add(event)), *run.end('stopped')]))`
  const program = start(`cd recipes\n${setUp}\npython -c "${code}"`, { EVENTS: JSON.stringify(events) })
  await program.ended
  const ends = []
  await agentFor(JSON.parse(program.output.match(/sent: (.*)/)[1])).runAgent({}, {
    onSubagentErrorEvent: ({ event }) => void ends.push(event.subagentRunId),
    onRunFinishedEvent: ({ outcome }) => void ends.push(outcome),
  })
  assert.deepEqual(ends, ["failed", "running", "cancelled"])
})

test("AG-UI's page gives up on a run that its client refuses", async () => {
  const agent = agentFor([{ type: "RUN_STARTED", threadId: "t", runId: "r" }, { type: "STEP_FINISHED", stepName: "unknown" }])
  await assert.rejects(runToEnd(agent), /was not started/)
})
