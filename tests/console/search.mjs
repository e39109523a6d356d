import assert from "node:assert/strict"
import { before, test } from "node:test"
import { text } from "node:stream/consumers"
import { eventually } from "../kit/node/waiting.mjs"
import { button, fill, link, MARKUP, open, page, shows, showsMessages, showsText } from "./support/browser.mjs"
import { append, create, remove } from "./support/cluster.mjs"

const TEXT = { "Content-Type": "text/plain" }
const marks = () => page.locator("mark").allTextContents()

/** 2.5 MB, which takes several reads. The needles are the first and the last message. */
const HAYSTACK = [
  '{"id":9007199254740993,"text":"first Needle"}',
  ...Array.from({ length: 250 }, (_, n) => JSON.stringify({ n, pad: "x".repeat(10_000) })),
  JSON.stringify({ id: 9007199254740992, text: `last needle ${MARKUP}` }),
]
before(() => create("haystack", `[${HAYSTACK}]`))

async function search(label, text) {
  await fill(label, text)
  await page.keyboard.press("Enter")
}

async function downloaded(label) {
  const [download] = await Promise.all([page.waitForEvent("download"), button(label).click()])
  return { name: download.suggestedFilename(), content: await text(await download.createReadStream()) }
}

/** Holds back the reads that continue a scan, until the returned function is called. */
async function holdLaterPages(t) {
  let release
  const released = new Promise((resolve) => (release = resolve))
  const isLaterPage = ({ searchParams }) =>
    searchParams.get("max_bytes") === "1048576" && searchParams.get("offset") !== "-1"
  await page.route(isLaterPage, (route) => released.then(() => route.continue()))
  t.after(() => page.unroute(isLaterPage))
  return release
}

test("a search shows its progress, stops, continues and follows the tail", async (t) => {
  const release = await holdLaterPages(t)
  await open("stream", { name: "haystack" })
  await search("Search the stream", "NEEDLE")
  await shows(/1 match · searched 1.0\d MB of 2.5 MB Searching/)
  await button("Stop").click()
  await shows("Stopped")
  release()
  await button("Continue").click()
  await shows("2 matches · searched 2.5 MB of 2.5 MB Live")
  HAYSTACK.push('"a live needle"')
  await append("haystack", HAYSTACK.at(-1))
  await eventually(async () => assert.deepEqual(await marks(), ["Needle", "needle", "needle"]))
  await link("In context").last().click()
  await showsMessages(['"a live needle"'])

  // The message has a backslash before the quotation mark.
  await search("Search the stream", MARKUP)
  await eventually(async () => assert.deepEqual(await marks(), [MARKUP]))
})

test("a filter compares fields exactly, and its matches come in pages", async () => {
  await open("stream", { name: "haystack" })
  await search("Filter", "id=9007199254740993")
  await shows("1 match · searched 2.5 MB")
  await showsMessages(['{"id": 9007199254740993, "text": "first Needle"}'])
  await search("Filter", 'id text!="first Needle"')
  await shows(/1 match · searched 2.5 MB.*last needle/)
  await search("Filter", "n=")
  await shows("“n=” is not a condition")

  await search("Filter", "pad n!=0")
  await shows(/100 matches, and more.*?\{"n": 1,/)
  await button("More matches").click()
  await page.reload()
  await shows(/100 matches from offset \d+, and more[^{]*\{"n": 101,/)
  await button("More matches").click()
  await shows(/49 matches from offset[^{]*\{"n": 201,/)
})

test("a phrase is found across deltas, long replies, lines and hex rows", async () => {
  const words = ["Ask ", "the bl", "ue wh", "ale", "."].map((text) => ({ type: "token", text }))
  const long = ["x".repeat(50_000) + "blue", " whale"].map((text) => ({ type: "long", text }))
  await create("phrases/json", JSON.stringify([{ role: "user", content: "Who?" }, ...words, ...long]))
  await open("stream", { name: "phrases/json", find: "blue whale" })
  await shows("No matches A phrase that spans several deltas")
  await button("Text").click()
  await showsText([
    ["Token", "Ask the blue whale."],
    ["Long", " whale"],
  ])
  assert.deepEqual(await downloaded("Download matches"), {
    name: "phrases-json.txt",
    content: `Token\nAsk the blue whale.\n\nLong\n${"x".repeat(50_000)}blue whale\n\n`,
  })

  // The viewer cuts a line after 2,048 bytes.
  await create("phrases/text", `blue\nwhale\n${"x".repeat(2044)}blue whale\n${MARKUP} blue whale`, TEXT)
  await open("stream", { name: "phrases/text", find: "blue whale" })
  await showsMessages([" whale", `${MARKUP} blue whale`])
  assert.equal((await downloaded("Download matches")).content, `${"x".repeat(2044)}blue whale\n${MARKUP} blue whale`)
  await create("phrases/binary", "0123456789abblue whale", { "Content-Type": "application/octet-stream" })
  await open("stream", { name: "phrases/binary", find: "blue whale" })
  await shows(/1 match.* 16 20 77 68/)
  assert.equal((await downloaded("Download")).content, "0123456789abblue whale")
})

test("a download has the exact messages, or the matches", async () => {
  await open("stream", { name: "haystack" })
  const { name, content } = await downloaded("Download")
  assert.ok(content === `[\n${HAYSTACK.join(",\n")}\n]\n`, content.slice(0, 100))
  assert.equal(name, "haystack.json")
  await search("Search the stream", "first")
  assert.equal((await downloaded("Download matches")).content, `[\n${HAYSTACK[0]}\n]\n`)
})

test("a line that spans several reads is filtered whole", async () => {
  const lines = [5000, 1_200_000, 5].map(
    (length) => `${JSON.stringify({ pad: "é".repeat(length), a: { "b.c": 1 } })}\n`,
  )
  const bytes = Buffer.from(lines.join(""))
  await create("ndjson", bytes.subarray(0, 700_001), TEXT)
  await append("ndjson", bytes.subarray(700_001), TEXT)
  await open("stream", { name: "ndjson", where: "a.b.c=1" })
  await shows("2 matches, and more")
  assert.ok((await downloaded("Download matches")).content === lines.join(""))
})

test("a large download is written straight to the chosen file", async (t) => {
  const url = "**/v1/stream/phrases/text"
  const headers = { "Content-Type": "text/plain", "Stream-Next-Offset": "0000000000000000_0000000200000000" }
  await page.route(url, (route) => route.fulfill({ headers }))
  t.after(() => page.reload())
  await open("stream", { name: "phrases/text", find: "img" })
  await shows("Size 200 MB")
  // A file of the browser's own stands in for the dialog, which stays open until the stream has its real size again.
  await page.evaluate(() => (window.showSaveFilePicker = () => new Promise((resolve) => (window.choose = resolve))))
  await button("Download matches").click()
  await shows("Downloading")
  await page.unroute(url)
  await page.evaluate(async () => {
    window.file = await (await navigator.storage.getDirectory()).getFileHandle("download", { create: true })
    window.choose(window.file)
  })
  const saved = () => page.evaluate(async () => (await window.file.getFile()).text())
  await eventually(async () => assert.equal(await saved(), `${MARKUP} blue whale`))
})

test("a download that is cancelled, or whose stream is re-created, saves nothing", async (t) => {
  const saved = []
  page.on("download", (download) => saved.push(download.suggestedFilename()))
  const release = await holdLaterPages(t)
  await open("stream", { name: "haystack" })
  await button("Download").click()
  await shows(/Downloading: 1.0\d MB of 2.5 MB/)
  await button("Cancel download").click()

  // The page would notice the new stream by its HEAD requests, and end the download before the server can refuse it.
  await button("Download").click()
  await shows(/Downloading: 1.0\d MB/)
  const url = "**/v1/stream/haystack"
  const known = await page.request.head(new URL("v1/stream/haystack", page.url()).href)
  await page.route(url, (route) => route.fulfill({ headers: known.headers() }))
  t.after(() => page.unroute(url))
  await remove("haystack")
  await create("haystack", `[${HAYSTACK}]`)
  release()
  await shows(/deleted and created again in the meantime.*Nothing was saved/)
  assert.deepEqual(saved, [])
})
