// The console shows positions, and must send each with the tag of the stream's history.
import assert from "node:assert/strict"
import { test } from "node:test"
import { button, confirm, dialog, fill, open, page, shows, showsMessages } from "./support/browser.mjs"
import { append, create, head, read, remove } from "./support/cluster.mjs"

const tailOf = (response) => response.headers.get("Stream-Next-Offset")
const isRefused = () => shows("another history", page.getByRole("alert"))

async function jump(offset) {
  await fill("Jump to offset", offset)
  await page.keyboard.press("Enter")
}

async function appendSnapshot(message) {
  await button("Append").click()
  await fill("Message", message)
  await page.getByLabel("Mark as a snapshot").check()
  await confirm("Append")
}

test("an empty stream is followed from its first message on, and takes a snapshot", async () => {
  await create("tags/empty")
  await open("stream", { name: "tags/empty" })
  await shows("No messages")
  const first = tailOf(await append("tags/empty", "1"))
  assert.doesNotMatch(first, /^0+_/)
  await showsMessages([1])
  await append("tags/empty", "2")
  await showsMessages([1, 2])
  await shows("Size 4 B")
  await appendSnapshot("3")
  assert.equal(await read("tags/empty"), "[1,2,3]")
  await shows("Snapshot offset 4")
  await jump(first)
  await showsMessages([2, 3])
})

test("a fork is followed, read, forked and trimmed on both sides of the end of what it inherits", async () => {
  const inherited = tailOf(await create("tags/source", "1"))
  await append("tags/source", "2")
  await create("tags/fork", undefined, { "Stream-Forked-From": "/v1/stream/tags/source" })
  const foreign = tailOf(await append("tags/source", "9"))
  await open("stream", { name: "tags/fork" })
  await showsMessages([1, 2])
  for (const count of [3, 4]) {
    await append("tags/fork", String(count))
    await showsMessages([1, 2, 3, 4].slice(0, count))
  }
  await jump(foreign)
  await isRefused()

  for (const [offset, expected] of [
    [inherited, [2, 3, 4]],
    ["6", [4]],
    ["2", [2, 3, 4]],
  ]) {
    await jump(offset)
    await showsMessages(expected)
  }
  for (const messages of [[1], [1, 2, 3]]) {
    await open("stream", { name: "tags/fork" })
    await showsMessages([1, 2, 3, 4])
    await page.locator(".line", { hasText: new RegExp(`${messages.at(-1)}$`) }).click()
    await button("Fork after").click()
    await fill("Name of the fork", `tags/fork-${messages.length}`)
    await confirm("Fork")
    await showsMessages(messages)
  }
  await open("stream", { name: "tags/fork" })
  for (const [position, rest] of [
    ["2", [2, 3, 4]],
    ["6", [4]],
  ]) {
    await button("Trim").click()
    await fill("Offset", position)
    await confirm("Trim stream")
    await showsMessages(rest)
  }
})

test("an offset of an earlier stream of the same name is refused, whether it is typed or linked", async () => {
  const name = "tags/again"
  const offset = tailOf(await create(name, "[1,2]"))
  await remove(name)
  await create(name, "[3,4,5]")
  await open("stream", { name })
  await showsMessages([3, 4, 5])
  await jump(offset)
  await isRefused()

  for (const [opener, action] of [
    ["Fork", "Fork"],
    ["Trim", "Trim stream"],
  ]) {
    await button(opener).click()
    await fill("Offset", offset)
    await button(action, dialog).click()
    await dialog.getByRole("alert").waitFor()
    await button("Cancel").click()
  }
  assert.deepEqual([(await head(`${name}-fork`)).status, await read(name)], [404, "[3,4,5]"])

  for (const view of [{ offset }, { before: offset }, { offset, find: "5" }]) {
    await open("streams")
    await open("stream", { name, ...view })
    await isRefused()
    await showsMessages([])
  }
})

test("the address of a paused view does not lead into a later stream of the same name", async () => {
  const name = "tags/paused"
  await create(name, "[1,2]")
  await open("stream", { name })
  await showsMessages([1, 2])
  await button("Pause").click()
  await shows("Paused")
  await remove(name)
  await create(name, "[3,4,5]")
  await page.reload()
  await isRefused()
  await button("Follow").click()
  await showsMessages([3, 4, 5])
})
