// One Chromium tab. Any test fails if the page throws, violates its CSP, renders MARKUP or calls another host.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { createRequire } from "node:module"
import { join } from "node:path"
import { after, afterEach } from "node:test"
import { promisify } from "node:util"
import { killAll } from "../../kit/node/process.mjs"
import { eventually, TIMEOUT_MS } from "../../kit/node/waiting.mjs"
import { nodes } from "./cluster.mjs"
import { args } from "./options.mjs"

/** Special to HTML, URLs and shells. */
export const MARKUP = `<img id=injected src=x onerror=alert(1)> 100%25 ?#&+'"$HOME é`
export const origin = `http://${nodes[0].admin}`
/** A host that is not local by its name. The browser finds it on this machine. */
export const OTHER_SITE = "other.example"

const { chromium } = createRequire(join(args.playwright, "package.json"))("playwright-core")
const browser = await chromium.launch({
  executablePath: args.chromium,
  args: [`--host-resolver-rules=MAP ${OTHER_SITE} 127.0.0.1`],
  timeout: TIMEOUT_MS,
})
export const context = await browser.newContext({ permissions: ["clipboard-read", "clipboard-write"] })
context.setDefaultTimeout(TIMEOUT_MS)
export const page = await context.newPage()

const faults = []
page.on("pageerror", (error) => faults.push(error.stack))
page.on("request", (request) => request.url().startsWith(`${origin}/`) || faults.push(request.url()))
await page.exposeFunction("reportFault", (fault) => faults.push(fault))
await page.addInitScript(() => {
  addEventListener("securitypolicyviolation", (event) => window.reportFault(event.violatedDirective))
  const check = () => document.getElementById("injected") && window.reportFault("markup was rendered")
  new MutationObserver(check).observe(document, { childList: true, subtree: true })
})
afterEach(() => assert.deepEqual(faults.splice(0), []))
after(() => browser.close().finally(killAll))

export async function open(view, params) {
  await page.goto(`${origin}/#/${view}${params ? `?${new URLSearchParams(params)}` : ""}`)
  // The previous view stays until the page has handled `hashchange`.
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve))))
}

export const main = page.locator("main")
export const dialog = page.getByRole("dialog")
export const button = (name, scope = page) => scope.getByRole("button", { name, exact: true })
export const link = (name, scope = main) => scope.getByRole("link", { name, exact: true })
export const card = (name) => page.getByRole("region", { name, exact: true })
export const row = (hasText, scope = page) => scope.locator("tbody tr", { hasText })
export const fill = (label, text) => page.getByLabel(label, { exact: true }).fill(text)

/** Waits until the visible text, with its white space collapsed, contains a string or matches a pattern. */
export const shows = (expected, scope = main) =>
  eventually(async () => {
    const text = (await scope.innerText()).replace(/\s+/g, " ")
    assert.ok(expected.test?.(text) ?? text.includes(expected), `expected ${expected} in: ${text.slice(0, 2000)}`)
  })

/** Waits until the message viewer has exactly these rows. */
export const showsMessages = (expected) =>
  eventually(async () =>
    assert.deepEqual(await page.locator(".messages .line > :last-child").allTextContents(), expected.map(String)),
  )

/** Waits until the text view has exactly these parts, each a title and a text. */
export const showsText = (expected) =>
  eventually(async () => {
    const read = (parts) => parts.map((part) => ["strong", "p"].map((tag) => part.querySelector(tag).textContent))
    assert.deepEqual(await page.locator(".part").evaluateAll(read), expected)
  })

/** Submits the dialog, and waits for its success. */
export async function confirm(action) {
  await button(action, dialog).click()
  await eventually(async () => assert.deepEqual(await dialog.allInnerTexts(), []))
}

export async function copied(label, scope) {
  await page.evaluate(() => navigator.clipboard.writeText(""))
  await scope.getByRole("button", { name: label }).click()
  return eventually(
    async () => (await page.evaluate(() => navigator.clipboard.readText())) || assert.fail("not copied"),
  )
}

/** Runs what "Copy as curl" copies. */
export async function runCurl(scope, variables) {
  const command = await copied("Copy as curl", scope)
  assert.ok(command.includes(`'http://${nodes[0].client}/`), command)
  const env = { PATH: process.env.PATH, ...variables }
  return { command, ...(await promisify(execFile)("sh", ["-c", command], { env, timeout: TIMEOUT_MS })) }
}
