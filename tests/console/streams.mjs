import assert from "node:assert/strict"
import { test } from "node:test"
import { eventually } from "../kit/node/waiting.mjs"
import {
  button,
  card,
  confirm,
  dialog,
  fill,
  link,
  MARKUP,
  open,
  page,
  row,
  runCurl,
  shows,
  showsMessages,
} from "./support/browser.mjs"
import { admin, append, create, head, read, remove } from "./support/cluster.mjs"

test("empty and unknown pages say what to do", async () => {
  for (const [text, ...route] of [
    ["No streams yet", "streams"],
    ["No policies yet", "policies"],
    ["No subscriptions yet", "subscriptions"],
    ["For tokens and signed links, start the nodes", "tokens"],
    ["This stream does not exist", "stream", { name: "missing" }],
    ["This subscription does not exist", "subscription", { id: "missing" }],
    ["name cannot have", "stream", { name: "../cluster" }],
    ["There is no such page", "nowhere%"],
  ]) {
    await open(...route)
    await shows(text)
  }
})

test("a first visit shows a first step, and charts once that is done", async () => {
  await open("")
  await shows("Create your first stream")
  assert.equal(await page.locator("canvas").count(), 0)
  await runCurl(card("Create your first stream"))
  assert.equal(await read("hello"), '[{"hello": "world"}]')
  await page.reload()
  await shows("Activity of the cluster")
})

test("a stream with markup is created, appended to, forked, trimmed, closed and deleted", async () => {
  const name = `odd/${MARKUP}`
  const message = JSON.stringify(MARKUP)
  await open("streams")
  await button("New stream").click()
  await fill("Name", name)
  await confirm("Create")
  await shows("No messages")
  assert.equal(await page.locator("h1").textContent(), name)

  await button("Append").click()
  await fill("Message", "{broken")
  await button("Append", dialog).click()
  await shows("not valid JSON", dialog)
  await fill("Message", `[${message}, 2]`)
  await runCurl(dialog)
  await fill("Message", "3")
  await confirm("Append")
  await showsMessages([message, 2, 3])

  await page.locator(".line").nth(1).click()
  await button("Fork after").click()
  await confirm("Fork")
  await showsMessages([message, 2])
  await link(name, card("Details")).click()
  await shows(`${name}-fork`, card("Forks"))

  await page.locator(".line").nth(1).click()
  await button("Trim before").click()
  await confirm("Trim stream")
  await showsMessages([2, 3])

  await button("Close").click()
  await confirm("Close stream")
  await shows("Closed")
  assert.ok(await button("Append").isDisabled())
  assert.equal((await runCurl(card("Messages"))).stdout, "[2,3]")

  await button("Delete").click()
  await confirm("Delete stream")
  await link(`${MARKUP}-fork`).waitFor()
  assert.equal((await head(name)).status, 410)
  await page.goBack()
  await shows("This stream was deleted")
})

test("streams are browsed by folder, page and prefix", async () => {
  // The first page ends with a folder.
  const names = Array.from({ length: 49 }, (_, index) => `tree/a${index}`)
  await Promise.all([...names, "tree/b/1", "tree/b/2", "tree/c"].map((name) => create(name, "[1,2]")))
  await open("streams")
  await link("tree/").click()
  await link("Next page").click()
  await shows("c application/json 2 messages 4 B")
  assert.equal(await row().count(), 1)
  await fill("Search by name or id", "tree/b")
  await link("b/").click()
  await link("2").waitFor()
  await page.reload()
  await link("2").waitFor()
  assert.equal(await page.getByRole("searchbox").inputValue(), "tree/b/")
  await fill("Search by name or id", "tree/z")
  await shows("No streams match")
  await fill("Search by name or id", "https://example.org:4437/v1/stream/tree/%62/")
  await link("2").waitFor()
  await fill("Search by name or id", "tree/*")
  await shows("the prefix “tree/” selects")
  await button("New stream").click()
  await fill("Name", "v1/stream/typed")
  await button("Create", dialog).click()
  await shows("what follows /v1/stream/: “typed”", dialog)
  await fill("Name", "/v1/stream/typed%20path")
  await confirm("Create")
  await page.getByRole("heading", { name: "typed path" }).waitFor()
})

test("a stream is found by a part of its name, in a search that can be stopped", async (t) => {
  const names = () => page.locator("tbody .name").allTextContents()
  await Promise.all(["ids/7f3a", "ids/ada/chat-7F3A", "ids/bob/chat-9c"].map((name) => create(name)))
  await open("streams")
  await fill("Search by name or id", "chat-7f")
  await eventually(async () => assert.deepEqual(await names(), ["ids/ada/chat-7F3A"]))
  await fill("Search by name or id", "ids/7f")
  await link("Find “7f” anywhere in a name").click()
  await eventually(async () => assert.deepEqual(await names(), ["7f3a", "ada/chat-7F3A"]))

  // Each page of the search has two names, and the second one waits.
  const isSearch = ({ searchParams }) => searchParams.get("limit") === "1000"
  let isHeld = true
  await page.route(isSearch, (route) => {
    const url = route.request().url()
    if (!isHeld || !url.includes("after=")) return route.continue({ url: url.replace("limit=1000", "limit=2") })
  })
  t.after(() => page.unroute(isSearch))
  await fill("Search by name or id", "ids/chat")
  await shows("1 match for “chat” below ids/ · searched 2 names Searching")
  await Promise.all([page.waitForEvent("requestfailed"), button("Stop").click()])
  isHeld = false
  await button("Continue").click()
  await shows(/2 matches .* searched 3 names Name.*bob\/chat-9c/)
})

test("an abandoned stream is told from a closed one, in lists and on its page", async (t) => {
  await create("ends/closed", "1", { "Weir-Writer-Timeout": "3600" })
  await append("ends/closed", "2", { "Stream-Closed": "true" })
  await create("ends/left", undefined, { "Weir-Writer-Timeout": "1" })
  await create("ends/open")
  // Two of the lists load only once, possibly from the node's own replicas.
  await eventually(async () => {
    const { streams } = await admin("streams?prefix=ends/&consistency=eventual")
    assert.equal(streams.map(({ closed }) => closed).join(), "true,true,false")
  })
  for (const params of [{}, { order: "updated" }, { prefix: "ends/e", match: "anywhere" }]) {
    await open("streams", { prefix: "ends/", ...params })
    for (const text of ["left Abandoned", "closed Closed", "open application/json"]) await shows(text)
  }
  await link("left").click()
  await shows(/left Abandoned.*The stream was abandoned.*may be incomplete.*Writer timeout 1 s/)

  const url = "**/v1/stream/ends/closed"
  let isRefused = true
  await page.route(url, (route) => (isRefused ? route.fulfill({ status: 403 }) : route.continue()))
  t.after(() => page.unroute(url))
  await open("streams", { prefix: "ends/" })
  await shows(/closed Ended.*left Abandoned/)
  isRefused = false
  await shows("closed Closed")
  await remove("ends/left")
  await create("ends/left", "1", { "Stream-Closed": "true" })
  await shows("left Closed")
})

test("folders have counts and sizes", async () => {
  await Promise.all(["", "/a", "/b/c"].map((rest) => create(`sizes/${MARKUP}${rest}`, "[1,2]")))
  await open("streams", { prefix: "sizes/" })
  await shows(`${MARKUP}/ Folder 2 streams 8 B ${MARKUP} application/json 2 messages 4 B`)
})

test("streams are listed by last update, in pages, unless they are too many", async (t) => {
  const names = () => page.locator("tbody .name").allTextContents()
  await create(`tree/b/${MARKUP}`)
  await open("streams", { prefix: "tree/" })
  await button("By last update").click()
  await eventually(async () => assert.equal((await names())[0], `b/${MARKUP}`))
  await append("tree/a7", "3")
  await button("Refresh").click()
  await eventually(async () => assert.deepEqual((await names()).slice(0, 2), ["a7", `b/${MARKUP}`]))
  const first = await names()
  await link("Next page").click()
  await eventually(async () => assert.equal((await names()).length, 3))
  assert.equal(new Set([...first, ...(await names())]).size, 53)
  await fill("Search by name or id", "tree/b/")
  await eventually(async () => assert.equal((await names())[0], MARKUP))

  // The server refuses beyond 100,000 streams.
  const isByUpdate = ({ searchParams }) => searchParams.has("order")
  const json = { type: "urn:weir:problem:too-many-streams", title: "Too many streams" }
  await page.route(isByUpdate, (route) => route.fulfill({ status: 400, json }))
  t.after(() => page.unroute(isByUpdate))
  await link("tree").click()
  await shows(/Too many streams lie below this prefix.*b\/ Folder 3 streams/)
})

test("a confirmation does not apply to a stream that was re-created meanwhile", async () => {
  await create("again", "[1,2,3]")
  await open("stream", { name: "again" })
  await showsMessages([1, 2, 3])
  await button("Delete").click()
  await remove("again")
  await create("again", "new", { "Content-Type": "text/plain" })
  await shows("deleted and created again")
  await showsMessages(["new"])
  await button("Delete stream").click()
  await shows("Nothing was changed", dialog)
  await button("Cancel").click()
  assert.equal(await read("again"), "new")
})

test("a stream with a TTL is read only on request", async () => {
  await create("expiring", "1", { "Stream-TTL": "3600" })
  const methods = new Set()
  page.on("request", (request) => request.url().includes("/v1/stream/expiring") && methods.add(request.method()))
  await open("stream", { name: "expiring" })
  await shows(/Reading renews.*TTL 1 h Expires in/)
  assert.deepEqual([...methods], ["HEAD"])
  await button("Show messages").click()
  await showsMessages([1])
})
