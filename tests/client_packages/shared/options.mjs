// Keys, fences, exclusive creates and the positions of reads, in either package: see remote.mjs.
import assert from "node:assert/strict"
import { createHash } from "node:crypto"
import { startProxy } from "../proxy.mjs"
import { describe, newName, nodes, range, test } from "../suite.mjs"
import { Host, request, stored } from "./remote.mjs"

const host = new Host()
const weir = await host.connect()
const FENCED = { type: "producer-fenced" }

async function created(messages) {
  const name = newName()
  return { name, ...(await request("PUT", name, messages)) }
}

/** A client whose next request with this method meets a fault. */
async function meeting(method, fault) {
  const faults = [fault]
  const proxy = await startProxy(nodes[0], (request) => (request.method === method ? faults.shift() : undefined))
  return host.connect({ nodes: [proxy.url] })
}

await describe("options", () => {
  test("an append with a key is stored once", async () => {
    const { name } = await created()
    for (const [message, key] of [[1, "a"], [2, "b"], [3, "a"]]) await weir.call("append", [name, [message]], { key })
    await weir.call("append", [name, [4]], { fence: "a", epoch: 0 })
    for (const message of [5, 6]) await weir.call("append", [name, [message]], { key: "last", close: true })
    assert.deepEqual(await stored(name), [1, 2, 4, 5])
  })

  test("any text has the same producer id in both packages", async () => {
    const digest = (text) => `sha256:${createHash("sha256").update(Buffer.from(text, "utf16le").swap16()).digest("hex")}`
    const cases = [
      ["fence", "job ü/🌊!*'()~:\n", "job%20%C3%BC%2F%F0%9F%8C%8A!*'()~%3A%0A"],
      ["fence", "x".repeat(256), "x".repeat(256)],
      ["fence", "x".repeat(257), digest("x".repeat(257))],
      ["fence", "\ud800", digest("\ud800")],
      ["key", "a:b", "key:a%3Ab"],
      ["key", "x".repeat(253), `key:${digest("x".repeat(253))}`],
      ["key", "🌊".repeat(5000), `key:${digest("🌊".repeat(5000))}`],
    ]
    const { name } = await created()
    for (const [index, [option, text, id]] of cases.entries()) {
      await weir.call("append", [name, [index]], option === "key" ? { key: text } : { fence: text, epoch: 0 })
      await request("POST", name, ["a duplicate"], { "producer-id": id, "producer-epoch": 0, "producer-seq": 0 })
    }
    assert.deepEqual(await stored(name), range(cases.length))
  })

  test("the epoch decides in place of the clock", async () => {
    const { name } = await created()
    await weir.write(name, [1], { fence: "job", epoch: 2 })
    await assert.rejects(weir.write(name, [0], { fence: "job", epoch: 1, errorMessage: "failed" }), FENCED)
    await weir.call("append", [name, [2]], { fence: { name: "job", epochs: [3] } })
    await assert.rejects(weir.call("append", [name, [0]], { fence: "job", epoch: 2 }), FENCED)
    await assert.rejects(weir.call("append", [name, []], { fence: "job", epoch: 2, close: true }), FENCED)
    await weir.write(name, [3, 4], { fence: { name: "job", epochs: [4] } })
    await weir.write(name, [], { fence: "job", epoch: 5 }, "close")
    assert.deepEqual(await stored(name), [1, 2, 3, 4])
  })

  test("an epoch that is used twice drops nothing silently", async () => {
    const { name } = await created()
    const options = { fence: "job", epoch: 7 }
    await weir.write(name, [1, 2], options)
    const certainly = { ...FENCED, isOutcomeUnknown: false }
    await assert.rejects(weir.write(name, [0, 0, 0], options), certainly)
    await assert.rejects(weir.write(name, [], options, "close"), certainly)
    await assert.rejects(weir.call("append", [name, [0]], { fence: { name: "job", epochs: [7] } }), certainly)
    await weir.call("append", [name, [3]], { fence: "job", epoch: 8 })
    const unlucky = await meeting("POST", "drop request")
    await assert.rejects(unlucky.call("append", [name, [0]], { fence: "job", epoch: 8 }), { ...FENCED, isOutcomeUnknown: true })
    assert.deepEqual(await stored(name), [1, 2, 3])
  })

  test("a fenced writer stores no error message after a refused batch", async () => {
    const { name } = await created()
    await weir.write(name, [1], { fence: "job", epoch: 2 })
    const proxy = await startProxy(nodes[0], (_, body) => (body.includes("too large") ? "413" : undefined))
    const refused = await host.connect({ nodes: [proxy.url] })
    await assert.rejects(refused.write(name, ["too large"], { fence: "job", epoch: 1, errorMessage: "fenced" }))
    await assert.rejects(refused.write(name, ["too large"], { fence: "job", epoch: 3, errorMessage: "failed" }))
    assert.deepEqual(await stored(name), [1, "failed"])
  })

  test("contradictory and empty options are refused", async () => {
    const { name } = await created()
    const mistakes = [{ key: "a", fence: "b" }, { key: "" }, { key: 1 }, { fence: "" }, { fence: 1 }, { epoch: 1 }, { fence: { name: "a", epochs: [1] }, epoch: 1 }]
    for (const options of [...mistakes, ...[-1, 0.5, 2 ** 53, "1"].map((epoch) => ({ fence: "a", epoch }))]) {
      await assert.rejects(weir.call("append", [name, [1]], options), { type: "bad argument" }, JSON.stringify(options))
    }
    assert.deepEqual(await stored(name), [])
  })

  test("an exclusive create succeeds only if it has created the stream", async () => {
    const [name, lost, late] = range(3).map(newName)
    const options = { exclusive: true, messages: [1] }
    await weir.call("create", [name], options)
    const exists = { type: "stream-exists", isOutcomeUnknown: false }
    await assert.rejects(weir.call("create", [name], options), exists)
    await assert.rejects(weir.call("create", [name], { exclusive: true, ttlSeconds: 600 }), exists)
    await assert.rejects(weir.write(name, [2], { create: options }), exists)
    await (await meeting("PUT", "drop request")).call("create", [late], options)
    await assert.rejects((await meeting("PUT", "drop response")).call("create", [lost], options), { type: "outcome-unknown", isOutcomeUnknown: true })
    for (const each of [name, lost, late]) assert.deepEqual(await stored(each), [1])
  })

  test("a fork takes a sub-offset", async () => {
    const { name, offset } = await created([1])
    await request("POST", name, [2, 3, 4])
    const fork = newName()
    await weir.call("create", [fork], { fork: { source: name, offset, subOffset: 2 } })
    assert.deepEqual(await stored(fork), [1, 2, 3])
  })

  test("pages have a size in bytes, and an end", async () => {
    const messages = range(6).map((number) => `${number}`.repeat(100))
    const { name, offset } = await created(messages)
    const pages = await weir.call("pagesBackwards", [name], { maxBytes: 250 })
    assert.deepEqual(pages.map((page) => page.messages), [messages.slice(4), messages.slice(2, 4), messages.slice(0, 2)])
    assert.deepEqual(pages.map(({ end }) => end), [offset, pages[0].start, pages[1].start])
  })

  test("a batch says where it begins", async () => {
    const { name, offset: first } = await created([1])
    const { offset: second } = await request("POST", name, [2], { "weir-snapshot": "true", "stream-expected-offset": first })
    const { offset: third } = await request("POST", name, [3], { "stream-closed": "true" })
    async function assertStart(options, start) {
      assert.equal((await weir.call("read", [name], options)).start, start, JSON.stringify(options))
      const batches = await weir.call("follow", [name], options)
      assert.deepEqual(batches.map((batch) => batch.start), [start, ...batches.slice(0, -1).map(({ offset }) => offset)], JSON.stringify(options))
    }
    await assertStart({}, "-1")
    await assertStart({ offset: second }, second)
    await assertStart({ tail: 1 }, second)
    await assertStart({ offset: "snapshot" }, first)
    await assertStart({ offset: "now" }, third)
    await request("POST", name, undefined, { "weir-trim-before": first })
    await assertStart({}, first)
  })
})
