// Uses the chat through a reload, a killed node and Stop: chat.mjs DRIVER_URL CHAT_URL PID_OF_FIRST_NODE
import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"

const [driverUrl, chatUrl, firstNode] = process.argv.slice(2)
const LAST_WORDS = "ends as interrupted."

async function post(path, body = {}) {
  const headers = { "Content-Type": "application/json" }
  const response = await fetch(driverUrl + path, { method: "POST", headers, body: JSON.stringify(body) })
  const { value } = await response.json()
  assert(response.ok, `${path}: ${JSON.stringify(value)}`)
  return value
}

const { sessionId, capabilities } = await post("/session", { capabilities: {} })
const command = (name, body) => post(`/session/${sessionId}/${name}`, body)

async function act(selector, action, body) {
  const [id] = Object.values(await command("element", { using: "css selector", value: selector }))
  await command(`element/${id}/${action}`, body)
}

/** Runs in the browser. */
function readPage() {
  return {
    replies: Array.from(document.querySelectorAll(".assistant p"), (reply) => reply.textContent),
    isIdle: document.querySelector("[aria-busy=false]") !== null,
    error: document.querySelector("[role=alert]")?.textContent ?? "",
  }
}

async function waitFor(condition) {
  const deadline = Date.now() + 180_000
  for (;;) {
    const page = await command("execute/sync", { script: `return (${readPage})()`, args: [] })
    assert.equal(page.error, "")
    if (condition(page)) return page
    assert(Date.now() < deadline, `waited in vain for ${condition}: ${JSON.stringify(page)}`)
    await sleep(100)
  }
}

/** Asks in a new chat, calls `disturb` while the reply is being written, and returns the reply. */
async function ask(disturb) {
  await command("url", { url: chatUrl })
  await waitFor((page) => page.isIdle)
  await act("#ask input", "value", { text: "Why?" })
  await act("#ask button:not([type])", "click")
  await assertStreaming()
  await disturb()
  return finishedReply()
}

async function assertStreaming() {
  const { replies, isIdle } = await waitFor((page) => page.replies[0])
  assert(!isIdle && !replies[0].endsWith(LAST_WORDS), "the reply ended before it could be disturbed")
}

async function reload() {
  await command("refresh")
  await assertStreaming()
}

/** The page and the backend both use the first node until it fails. */
async function killFirstNode() {
  process.kill(Number(firstNode), "SIGKILL")
  await assertStreaming()
}

async function finishedReply() {
  const { replies } = await waitFor((page) => page.isIdle && page.replies[0])
  assert.equal(replies.length, 1)
  return replies[0]
}

console.log(capabilities.browserName, capabilities.browserVersion)
const whole = await ask(() => {})
assert(whole.startsWith("You asked: “Why?” This reply is scripted") && whole.endsWith(LAST_WORDS), whole)

console.log("A reply continues after a reload")
assert.equal(await ask(reload), whole)

console.log("A stopped reply stays stopped")
const stopped = await ask(() => act("#ask button[type=button]", "click"))
assert(whole.startsWith(stopped) && stopped !== whole, stopped)
await command("refresh")
assert.equal(await finishedReply(), stopped)

console.log("A reply continues after a node is killed")
assert.equal(await ask(killFirstNode), whole)
