import assert from "node:assert/strict"
import { test } from "node:test"
import { eventually } from "../kit/node/waiting.mjs"
import {
  button,
  confirm,
  copied,
  dialog,
  fill,
  main,
  MARKUP,
  open,
  page,
  runCurl,
  shows,
  showsMessages,
} from "./support/browser.mjs"
import { append, create, encoded, offsetAt, read } from "./support/cluster.mjs"

const range = (from, to) => Array.from({ length: to - from }, (_, index) => from + index)
const TEXT = { "Content-Type": "text/plain" }

async function jump(offset) {
  await fill("Jump to offset", offset)
  await page.keyboard.press("Enter")
}

test("a long stream is followed, paused, paged and entered at an offset", async () => {
  // Each message takes 6 bytes.
  await create("long", JSON.stringify(range(10_000, 11_000)))
  await open("stream", { name: "long" })
  await showsMessages(range(10_900, 11_000))
  await append("long", JSON.stringify(range(11_000, 90_000)))
  await showsMessages(range(89_900, 90_000))

  await button("Pause").click()
  await shows("Paused")
  await append("long", "90000")
  await shows("6 B newer")
  await showsMessages(range(89_900, 90_000))
  await button("Earlier").click()
  await showsMessages(range(89_800, 89_900))
  await page.reload()
  await showsMessages(range(89_800, 89_900))

  await jump(await offsetAt("long", 6000))
  await showsMessages(range(11_000, 11_100))
  await button("Later").click()
  await showsMessages(range(11_100, 11_200))
  await jump("soon")
  await shows("“soon” is not an offset")

  await append("long", undefined, { "Weir-Trim-Before": await offsetAt("long", 60) })
  await shows("Earliest offset 60")
  await jump("6")
  await shows(/trimmed/, page.getByRole("alert"))
  await button("First").click()
  await showsMessages(range(10_010, 10_110))
  await button("Follow").click()
  await showsMessages(range(89_901, 90_001))
})

test("JSON unfolds without changing numbers, keys or strings", async () => {
  const message = String.raw`{"id": 9007199254740993, "id": 1.0e400, "a:,\"]": {"😀\\": [{}, null]}}`
  const first = await create("exact", '"ü😀"')
  await append("exact", message)
  await open("stream", { name: "exact" })
  await showsMessages(['"ü😀"', message])
  await page.locator(".line").last().click()
  const tree = page.locator(".unfolded")
  for (let depth = 0; depth < 2; depth++) await tree.locator("[aria-expanded=false]").click()
  await shows(String.raw`"id": 9007199254740993 "id": 1.0e400 "a:,\"]": "😀\\": 0: {} 1: null`, tree)
  assert.equal(await copied("Copy message", tree), message)
  assert.equal(await copied("Copy offset", tree), first.headers.get("Stream-Next-Offset"))
})

test("huge messages are shown in parts", async () => {
  await create("huge", JSON.stringify(["x".repeat(400_000), range(0, 60_000)]))
  await open("stream", { name: "huge" })
  await page.locator(".line").click()
  await button("Show more").click()
  await shows("199: 199 Show more")
  await button("Earlier").click()
  await page.locator(".line", { hasText: "xxx" }).click()
  await shows("400 kB")
  assert.ok((await main.textContent()).length < 10_000)
})

test("pages that their size cuts follow each other backwards", async () => {
  // A page has 256 KiB, so two of these.
  await create("large", JSON.stringify(range(0, 5).map((n) => [n, "x".repeat(100_000)])))
  const numbers = async () => (await page.locator(".clipped").allTextContents()).map((text) => Number(text[1]))
  await open("stream", { name: "large" })
  await eventually(async () => assert.deepEqual(await numbers(), [3, 4]))
  for (const expected of [[1, 2], [0]]) {
    await button("Earlier").click()
    await eventually(async () => assert.deepEqual(await numbers(), expected))
  }
})

test("text is shown by lines, also where appends split a character", async () => {
  const lines = range(0, 1000).map((number) => `${number} ${MARKUP}`)
  const euro = Buffer.from("5 €")
  await create("text", `${lines.join("\r\n")}\n`, TEXT)
  await append("text", euro.subarray(0, 3), TEXT)
  await open("stream", { name: "text" })
  await shows("5 \ufffd")
  await append("text", euro.subarray(3), TEXT)
  await showsMessages([...lines.slice(901), "5 €"])
  await button("Earlier").click()
  await showsMessages(lines.slice(801, 901))
  await button("Later").click()
  await showsMessages([...lines.slice(901), "5 €"])
})

test("binary data is shown and typed as hex", async () => {
  await create("binary", "0123456789abcdef", { "Content-Type": "application/octet-stream" })
  await open("stream", { name: "binary" })
  await button("Append").click()
  await fill("Message", "00 ff 25")
  await runCurl(dialog)
  await confirm("Append")
  await shows("0 30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66 0123456789abcdef 16 00 ff 25 00 ff 25 ··%··%")
  assert.match(await read("binary", "hex"), /6600ff2500ff25$/)
  await jump("14")
  await shows(/^14 65 66 ef 16 00/, page.locator(".messages"))
})

test("a snapshot and a fork's inherited messages are marked", async () => {
  const source = `marks/${MARKUP}`
  await create(source, '["one ","two "]')
  await open("stream", { name: source })
  await button("Append").click()
  await fill("Message", '"three "')
  await page.getByLabel("Mark as a snapshot").check()
  await confirm("Append")
  await shows("Snapshot offset 14")

  await create("marks/fork", undefined, { "Stream-Forked-From": `/v1/stream/${encoded(source)}` })
  await append("marks/fork", '"four"')
  await open("stream", { name: "marks/fork" })
  await shows(`The messages before offset 23 are inherited from ${source}`)
  const list = page.locator(".messages")
  await shows(/^0 "one " Inherited 7 "two " Inherited 14 "three " Inherited Snapshot 23 "four"$/, list)
  await button("Snapshot").click()
  await showsMessages(['"three "', '"four"'])
  await button("Text").click()
  await shows("Partly inherited Snapshot three four", list)
})
