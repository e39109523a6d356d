import assert from "node:assert/strict"
import { test } from "node:test"
import type { StreamEntry } from "../api/streams"
import { type ListPage, NameSearch, type Progress } from "./nameSearch"

const NAMES = Array.from({ length: 60_000 }, (_, n) => `users/${String(n).padStart(5, "0")}/chats/c${n}x`)

const list: ListPage = ({ prefix, after = "" }) => {
  const names = NAMES.filter((name) => name > after && name.startsWith(prefix))
  const streams = names.slice(0, 1000).map((name) => ({ name }) as StreamEntry)
  return Promise.resolve({ streams, more: names.length > 1000 })
}

async function run(search: NameSearch): Promise<Omit<Progress, "matches"> & { matches: string[] }> {
  while (search.progress.stage === "searching") await search.step(new AbortController().signal)
  return { ...search.progress, matches: search.progress.matches.map(({ name }) => name) }
}

test("a search of names pauses, and goes on from there", async () => {
  const search = new NameSearch("C59999X", list)
  assert.deepEqual(await run(search), { folder: "", part: "C59999X", matches: [], names: 50_000, stage: "paused" })
  search.resume()
  const { matches, names, stage } = await run(search)
  assert.deepEqual({ matches, names, stage }, { matches: NAMES.slice(-1), names: 60_000, stage: "ended" })
})

test("a search of names reads only its folder, unless there is none", async () => {
  const within = await run(new NameSearch("users/00007/7x", list))
  assert.deepEqual(within, { folder: "users/00007/", part: "7x", matches: [NAMES[7]], names: 1, stage: "ended" })
  assert.deepEqual((await run(new NameSearch("chats/c7x", list))).matches, [NAMES[7]])
})

test("a search of names ends at a page of matches", async () => {
  const { matches, names, stage } = await run(new NameSearch("chats", list))
  assert.deepEqual({ matches, names, stage }, { matches: NAMES.slice(0, 100), names: 1000, stage: "full" })
})
