import assert from "node:assert/strict"
import { test } from "node:test"
import { eventually } from "../kit/node/waiting.mjs"
import { button, dialog, link, MARKUP, open, page, row, shows, showsMessages } from "./support/browser.mjs"
import { admin, create, read, remove, subscribe } from "./support/cluster.mjs"

const hasFocus = (locator) => locator.evaluate((element) => element === document.activeElement)

async function tabTo(locator) {
  for (let presses = 0; !(await hasFocus(locator)); presses++) {
    assert.ok(presses < 40, `Tab does not reach ${locator}`)
    await page.keyboard.press("Tab")
  }
}

test("the keyboard finds a stream, cancels its deletion and unfolds a message", async () => {
  const { keyboard } = page
  await create("keys/one", '[{"a":1},{"b":2}]')
  await open("streams")
  await link("keys/").waitFor()
  await keyboard.type("/keys/o")
  await tabTo(link("one"))
  await keyboard.press("Enter")
  await showsMessages(['{"a": 1}', '{"b": 2}'])

  await tabTo(button("Delete"))
  for (const cancel of ["Escape", "Enter"]) {
    await keyboard.press("Enter")
    assert.ok(await hasFocus(button("Cancel")))
    await keyboard.press(cancel)
    await dialog.waitFor({ state: "detached" })
    assert.ok(await hasFocus(button("Delete")))
  }
  assert.equal(await read("keys/one"), '[{"a":1},{"b":2}]')

  await tabTo(page.getByRole("list", { name: "Messages" }))
  for (const key of ["ArrowUp", "ArrowUp", "Enter"]) await keyboard.press(key)
  await shows('"a": 1', page.locator(".unfolded"))
})

/** The elements that cut their text or scroll sideways, and the cells that are hidden although they have text. */
function cutText() {
  const isCut = (element) =>
    element.scrollWidth > element.clientWidth + 1 && getComputedStyle(element).overflowX !== "visible"
  const shown = [...document.querySelectorAll("main :not(input, .visually-hidden)")]
  const hidden = [...document.querySelectorAll("td, .viewer")].filter((cell) => !cell.checkVisibility())
  return [...shown.filter(isCut), ...hidden].map((element) => element.textContent.slice(0, 200)).filter(Boolean)
}

test("no page is wider than a narrow window, or cuts its text", async (t) => {
  const word = "w".repeat(200)
  const name = `wide/${word}/${word}`
  await create(name, JSON.stringify([word, MARKUP]))
  await create(`wide/${"x".repeat(200)}`, "1", { "Stream-TTL": "86400", "Stream-Closed": "true" })
  await create("wakes")
  await subscribe(word, { type: "pull-wake", streams: [name], wake_stream: "wakes" })
  await admin("policies", { prefix: `wide/${word}`, retain_seconds: 86_400, max_bytes: 1e9, max_subscriptions: 5 })
  const size = page.viewportSize()
  t.after(() =>
    Promise.all([
      page.setViewportSize(size),
      remove(`__ds/subscriptions/${word}`),
      admin("policies/delete", { prefix: `wide/${word}` }),
    ]),
  )
  for (const [text, ...route] of [
    ["Nodes responding", ""],
    ["2 messages", "streams", { prefix: name }],
    ["Closed", "streams", { prefix: "wide/" }],
    ["1 match for", "streams", { prefix: word }],
    [MARKUP.slice(0, 10), "stream", { name }],
    [word + MARKUP, "stream", { name, as: "text" }],
    ["In context", "stream", { name, find: "img" }],
    ["Largest streams", "usage", { prefix: "wide/" }],
    [word, "policies"],
    [word, "subscriptions"],
    [name, "subscription", { id: word }],
    ["Group 3", "cluster"],
  ]) {
    await open(...route)
    await shows(text)
    for (const width of [360, 1000]) {
      await page.setViewportSize({ width, height: 700 })
      // Charts follow their container a frame later.
      await eventually(async () => {
        assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width, page.url())
        assert.deepEqual(await page.evaluate(cutText), [], `${page.url()} at ${width}`)
      })
    }
  }
})

test("a window of 1280 by 720 pixels has room for 15 replies", async () => {
  const names = Array.from({ length: 15 }, (_, index) => `dense/00000000-0000-4000-8000-000000000000-${index}`)
  await Promise.all(names.map((name) => create(name, "[1,2]", { "Stream-TTL": "86400", "Stream-Closed": "true" })))
  await page.setViewportSize({ width: 1280, height: 720 })
  await open("streams", { prefix: "dense/" })
  const last = row().nth(14)
  await shows(/Closed.*in 24 h/, last)
  const bottom = await last.evaluate((element) => element.getBoundingClientRect().bottom + window.scrollY)
  assert.ok(bottom <= 720, `the last row ends at ${bottom}`)
})

test("the theme follows the system until one is chosen", async () => {
  const isDark = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor.match(/\d+/)[0] < 128)
  await open("policies")
  assert.equal(await isDark(), false)
  await page.emulateMedia({ colorScheme: "dark" })
  assert.equal(await isDark(), true)
  await button("Light theme").click()
  await page.reload()
  assert.equal(await isDark(), false)
})
