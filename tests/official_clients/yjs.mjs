// The official Yjs server over the server whose base URL is the first argument, and its provider: a document that is
// compacted again and again, and people who open it later.
import assert from "node:assert/strict"
import { YjsProvider } from "@durable-streams/y-durable-streams"
import { YjsServer } from "@durable-streams/y-durable-streams/server"
import * as Y from "yjs"
import { until } from "../kit/node/waiting.mjs"
import { done } from "./talk.mjs"

// The server logs to stdout, where the test waits for steps.
const say = console.log
console.log = (line, ...more) => (line.startsWith("ok ") ? say : console.error)(line, ...more)

const yjs = new YjsServer({ port: 0, dsServerUrl: process.argv[2], compactionThreshold: 300 })
const baseUrl = `${await yjs.start()}/v1/yjs/test`

const open = async () => {
  const doc = new Y.Doc()
  const errors = []
  const provider = new YjsProvider({ doc, baseUrl, docId: "notes" })
  provider.on("error", (error) => errors.push(error))
  await until(() => provider.synced || errors.length > 0)
  assert.deepEqual(errors, [])
  return { provider, text: doc.getText("text") }
}

/** Where the last compaction ended. */
const snapshot = async () => {
  const response = await fetch(`${baseUrl}/docs/notes?offset=snapshot`, { redirect: "manual" })
  return response.headers.get("location")
}

const first = await open()
const snapshots = new Set([await snapshot()])
let written = ""
let round = 0
async function editAndCountSnapshots() {
  assert.ok(round < 200, `${snapshots.size} snapshots`)
  const line = `line ${round++}: ${"word ".repeat(10)}\n`
  first.text.insert(first.text.length, line)
  written += line
  await first.provider.flush()
  return snapshots.add(await snapshot()).size
}
await until(async () => (await editAndCountSnapshots()) >= 5, { pollMs: 50 })
done("a document is compacted")

const second = await open()
await until(() => second.text.toString() === written)
second.text.insert(0, "from the second\n")
first.text.insert(first.text.length, "from the first\n")
written = `from the second\n${written}from the first\n`
await until(() => [first, second].every((person) => person.text.toString() === written))
done("somebody who opens it later reads and writes")

first.provider.destroy()
second.provider.destroy()
const third = await open()
await until(() => third.text.toString() === written)
third.provider.destroy()
done("it is whole after everybody has left")
process.exit(0)
