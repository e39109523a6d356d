// What a reader of the manual has: a copy of the examples, terminals and a browser. mod.rs passes the options.
import assert from "node:assert/strict"
import { cpSync, mkdirSync, readFileSync, symlinkSync } from "node:fs"
import { createRequire } from "node:module"
import { basename, join } from "node:path"
import { after } from "node:test"
import { isDeepStrictEqual, parseArgs } from "node:util"
import { freeBasePort } from "../kit/node/ports.mjs"
import { killAll, Process, recentOutput, scratch } from "../kit/node/process.mjs"
import { TIMEOUT_MS, until as waitUntil } from "../kit/node/waiting.mjs"

const names = ["weir", "packages", "clients", "python", "python-path", "nextjs", "recipes", "ag-ui", "browser", "chromium", "base-port"]
export const args = parseArgs({ options: Object.fromEntries(names.map((name) => [name, { type: "string" }])) }).values

export const docs = new URL("../../src/docs/", import.meta.url)
const root = scratch("weir-examples-")
export const home = join(root, "weir-chat")
const ignored = ["node_modules", ".venv", "weir-data", "certs", ".next", "answers.db", "chats.db", "sessions.db", "queue.db", "queue.db-shm", "queue.db-wal"]
const isIgnored = (name) => ignored.includes(name) || name.startsWith("totals-")
cpSync(new URL("examples", docs), home, { recursive: true, filter: (path) => !isIgnored(basename(path)) })
symlinkSync(join(args.packages, "node_modules"), join(home, "node_modules"))
mkdirSync(join(root, "bin"))
symlinkSync(args.weir, join(root, "bin/weir"))

/** Stands for the manual's port 4437. */
export const basePort = Number(args["base-port"] ?? (await freeBasePort()))

/** A page's code blocks in one language, by default with this test's ports. */
export function blocks(page, language, base = basePort) {
  const text = readFileSync(new URL(page, docs), "utf8").replace(/\b44[345]\d\b/g, (port) => port - 4437 + base)
  const [, ...parts] = text.split("```" + language + "\n")
  assert.ok(parts.length > 0, `${page} has no ${language}`)
  return parts.map((part) => part.split("```")[0].trim())
}

/** Runs a shell script in the background. */
export function start(script, variables = {}) {
  const PATH = `${root}/bin:${process.env.PATH}:/usr/sbin`
  const env = { PATH, HOME: root, PYTHON: args.python, PYTHONPATH: args["python-path"], npm_config_update_notifier: "false", ...variables }
  return new Process(["bash", "-euc", script], { cwd: home, env, detached: true }).start()
}

/** Runs a shell script that must succeed, and returns its output. */
export async function run(script, variables) {
  const terminal = start(script, variables)
  const timer = setTimeout(() => terminal.kill(), TIMEOUT_MS)
  const [code] = await terminal.ended
  clearTimeout(timer)
  assert.equal(code, 0, `${script}\n${terminal.output}`)
  return terminal.output
}

/** Asks the browser less often than the kit would, and shows the terminals after a timeout. */
export const until = (condition) => waitUntil(condition, { pollMs: 50, maxPollMs: 500, explain: recentOutput })

let browser

/** An empty page in a browser profile of its own. */
export async function newPage(options) {
  const { chromium } = createRequire(join(args.clients, "package.json"))("playwright-core")
  browser ??= await chromium.launch({ executablePath: args.chromium, timeout: TIMEOUT_MS })
  const profile = await browser.newContext(options)
  profile.setDefaultTimeout(TIMEOUT_MS)
  return profile.newPage()
}

/** Opens the address that a chat's backend prints, in a browser that accepts the nodes' certificates. */
export async function openChat(backend) {
  const page = await newPage({ ignoreHTTPSErrors: true })
  await page.goto((await backend.prints(/Chat on (\S+)\n/))[1])
  return page
}

export async function ask(page, question) {
  await page.getByLabel("Question").fill(question)
  await page.getByRole("button", { name: "Send" }).click()
}

/** Opens the same chat in another tab. */
export async function openTab(page) {
  const tab = await page.context().newPage()
  await tab.goto(page.url())
  return tab
}

export const click = (page, name) => page.getByRole("button", { name }).last().click()
export const texts = (page, selector = "article p") => page.locator(selector).allTextContents()

/** Waits until the page has these questions and replies, and no reply is in progress. */
export async function shows(page, expected, selector) {
  let shown
  const isShown = async () => {
    const isBusy = await page.locator("[aria-busy=true]").count()
    shown = await texts(page, selector)
    return !isBusy && isDeepStrictEqual(shown, expected)
  }
  await until(isShown).catch((error) => assert.deepEqual(shown, expected) ?? Promise.reject(error))
}

/** Waits until the last reply has grown by a few tokens. */
export async function replyGrows(page) {
  const length = async () => (await texts(page, "[aria-busy=true] > .assistant:last-child p")).join("").length
  const earlier = await until(length)
  await until(async () => (await length()) > earlier + 10)
}

after(() => Promise.all([browser?.close(), killAll()]))
