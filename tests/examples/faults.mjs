// A reply arrives whole and once through faults of three nodes. One chat reaches them directly, and one through nginx.
import assert from "node:assert/strict"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { before, test } from "node:test"
import { announceFault, clusterOf } from "../kit/node/cluster.mjs"
import { devPorts } from "../kit/node/ports.mjs"
import { startModel } from "./model.mjs"
import { args, ask, basePort, blocks, click, home, openChat, openTab, replyGrows, run, shows, start, texts, until } from "./reader.mjs"

const KILLS = 20
const KILLS_PER_REPLY = 5
/** How many tokens a model says at full speed: around a sudden fault, and during one that takes seconds. */
const BURST = 12
const LONG_BURST = 80

const ports = [0, 1, 2].map((index) => devPorts(basePort, index))
const nodes = clusterOf(args.weir, home, ports, ["--config=weir.toml", "--groups=2", "--auth-jwt-leeway=0s"])
const proxy = `127.0.0.1:${basePort + 5}`
const operator = (script) => run(script, { WEIR_ADMIN_URL: `http://${nodes[0].admin}`, WEIR_TOKEN_FILE: "operator.token" })
const settled = () => operator("weir cluster status --wait --nodes 3")

const chats = []
const inBoth = (work) => Promise.all(chats.map(work))
const hurry = (tokens) => inBoth(({ model }) => model.hurry(tokens))

function startBackend({ urls, model, port }) {
  const secrets = { WEIR_TOKEN_FILE: "chat.token", JWT_SECRET_FILE: "jwt.secret", JWT_SECONDS: 5 }
  return start(`npm run chat ${urls.join(" ")}`, { ...secrets, ...model.variables, PORT: port })
}

/** Runs `faults` during a reply in both chats. Each call of its argument waits until both replies have grown. */
async function duringReply(faults) {
  const grow = () => Promise.all([hurry(), inBoth(({ page }) => replyGrows(page))])
  await inBoth(({ page }) => page.getByText("New chat").click().then(() => ask(page, "count")))
  await inBoth(({ page }) => replyGrows(page))
  await faults(grow)
  await grow()
  await inBoth(async ({ page, model }) => {
    const all = ["count", model.finish()]
    await shows(page, all)
    assert.equal(await page.getByRole("alert").count(), 0)
    await page.reload()
    await shows(page, all)
  })
}

before(async () => {
  await run(blocks("application.md", "sh")[0].replace(/^weir dev.*/m, ""))
  await Promise.all(nodes.map((node) => node.start().serves()))
  await settled()
  await operator("umask 077 && weir token create chat --allow all:users > chat.token")
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${home}/nginx-${kind};`)
  const server = blocks("proxy.md", "nginx")[0].replace("listen 8080", `listen ${proxy}`).replace("/var/log/nginx/", "")
  const configuration = `daemon off; master_process off; pid nginx.pid; events {} http { access_log off; ${temporary.join(" ")} ${server} }`
  writeFileSync(join(home, "nginx.conf"), configuration)
  start(`nginx -p "$PWD" -c nginx.conf -e nginx.log`)
  for (const addresses of [nodes.map((node) => node.client), [proxy]]) {
    const model = await startModel({ quickTokens: BURST })
    const chat = { urls: addresses.map((address) => `http://${address}`), model, port: basePort + 25 + chats.length }
    chat.backend = startBackend(chat)
    chat.page = await openChat(chat.backend)
    chats.push(chat)
  }
})

test("a reload, and an expired JWT", () =>
  duringReply(async (grow) => {
    await hurry(LONG_BURST)
    await Promise.all(chats.map(({ page }) => page.reload()))
    await grow()
    await Promise.all(chats.map(({ page }) => page.waitForResponse((response) => response.status() === 401)))
  }))

test("a split", () =>
  duringReply(async () => {
    await hurry(LONG_BURST)
    await operator("weir cluster split --to 4 --wait")
  }))

test("a rolling restart", () =>
  duringReply(async () => {
    for (const node of nodes) {
      await hurry(LONG_BURST)
      node.signal("SIGTERM")
      await node.ended
      await node.start().serves()
      await settled()
    }
  }))

// tests/client_packages/runtime.mjs shows on a virtual clock that this takes less than a second.
test("a stop from another tab aborts the model, whether it speaks or is silent", async () => {
  const [{ page, model }] = chats
  await page.getByText("New chat").click()
  const tab = await openTab(page)
  for (const isPaused of [false, true]) {
    await ask(page, "count")
    await Promise.all([replyGrows(page), replyGrows(tab)])
    await model.hurry(LONG_BURST)
    const call = Object.assign(model.calls.at(-1), { isPaused })
    await click(tab, "Stop")
    await until(() => call.abortedAt)
    for (const each of [page, tab]) await each.locator("article:last-child").getByText("Stopped").waitFor()
    await shows(tab, await texts(page))
    assert.ok(call.text.startsWith((await texts(page)).at(-1)))
  }
  await tab.close()
})

test("a frozen node", () =>
  duringReply(async () => {
    announceFault()
    const { page } = chats[0]
    const live = await page.waitForResponse((response) => response.url().includes("/replies/") && response.ok())
    const node = nodes.find((node) => live.url().includes(node.client))
    await hurry()
    node.signal("SIGSTOP")
    try {
      await page.waitForResponse((response) => response.url().includes("/replies/") && !response.url().includes(node.client))
      // nginx goes on sending every third request there, so the other reply may stall until the node is back.
      await replyGrows(page)
    } finally {
      node.signal("SIGCONT")
    }
    await settled()
  }))

test("killed nodes", async () => {
  for (let kills = 0; kills < KILLS; ) {
    await duringReply(async (grow) => {
      do {
        const node = nodes[kills++ % nodes.length]
        await hurry()
        await node.kill()
        await grow()
        await node.start().serves()
        await settled()
      } while (kills % KILLS_PER_REPLY > 0)
    })
  }
})

test("after a killed backend, the page shows the reply as interrupted", async () => {
  const [chat] = chats
  const { page, model } = chat
  await page.getByText("New chat").click()
  await ask(page, "count")
  await replyGrows(page)
  await model.hurry()
  await chat.backend.kill()
  // The page needs a backend for its next JWT, and this one knows nothing of the reply.
  startBackend(chat)
  const interrupted = page.getByRole("alert").getByText("interrupted")
  await interrupted.waitFor()
  const [, reply] = await texts(page)
  assert.ok(reply.length > 15 && model.calls.at(-1).text.startsWith(reply))
  await page.reload()
  await interrupted.waitFor()
  await ask(page, "next")
  await shows(page, ["count", reply, "next", "re: next"])
  await page.getByText("Interrupted", { exact: true }).waitFor()
})
