import assert from "node:assert/strict"
import { test } from "node:test"
import { Json } from "../messages/json"
import type { Format } from "../messages/rows"
import { isRow, type Item, type Selection } from "../messages/view"
import { LineBuffer } from "./lines"
import { parseFilter } from "./match"
import { Selector } from "./select"

const contentOf = (item: Item): string => (isRow(item) ? Buffer.from(item.bytes).toString() : item.text)

/** Selects from pages of one size. With `live`, each of them ends at the tail. */
function select(stored: string, format: Format, selection: Selection, pageBytes: number, live = false): string[] {
  const selector = new Selector(format, selection)
  const bytes = Buffer.from(stored)
  const items: Item[] = []
  for (let start = 0; start < bytes.length; start += pageBytes) {
    const atTail = live || start + pageBytes >= bytes.length
    items.push(...selector.add({ start, bytes: bytes.subarray(start, start + pageBytes) }, atTail))
    selector.unfinished(atTail)
  }
  return [...items, ...selector.unfinished(true)].map(contentOf)
}

test("lines are selected whole, whatever their length", () => {
  const line = (length: number, level: string) => `${JSON.stringify({ pad: "é".repeat(length), level })}\n`
  const lengths = [0, 3000, 200_000, 1_500_000]
  const stored = lengths.map((length) => line(length, "info") + line(length, "fatal")).join("")
  const expected = lengths.map((length) => line(length, "fatal"))
  for (const selection of [{ find: "fatal" }, { where: "level=fatal" }]) {
    assert.ok(select(stored, "lines", selection, 1 << 20).join("|") === expected.join("|"))
  }
})

test("a line may be cut at any byte, and the last needs no line feed", () => {
  const lines = ['{"text":"é"}\n', '{"other":1}\n', '{"text":"b"}\r\n', '{"text":"c"}']
  const stored = lines.join("")
  for (let pageBytes = 1; pageBytes <= stored.length; pageBytes++) {
    for (const live of [false, true]) {
      assert.deepEqual(select(stored, "lines", { where: "text" }, pageBytes, live), lines.toSpliced(1, 1))
      assert.deepEqual(select(`${stored}\ncut`, "lines", { as: "text" }, pageBytes, live), [
        "é",
        '{"other":1}',
        "bc",
        "cut",
      ])
      assert.deepEqual(select(stored, "lines", { as: "text", find: "bc" }, pageBytes, live), ["bc"])
    }
    assert.deepEqual(select(stored, "text", { find: "text" }, pageBytes), lines.toSpliced(1, 1))
  }
})

test("a line that the browser cannot hold is refused", () => {
  const lines = new LineBuffer()
  const bytes = new Uint8Array(1e6)
  for (let page = 0; page < 256; page++) lines.add({ start: page * 1e6, bytes })
  assert.throws(() => lines.add({ start: 256e6, bytes }), /line at offset 0 is longer than 256 MB/)
})

test("a filter finds keys with dots at any depth", () => {
  const message = new Json(
    JSON.stringify({ a: { "b.c": [{ "d.e": 1 }], b: { c: 2, x: 3 }, "f g=]": 4 }, "a.b": { y: 5 } }),
  )
  for (const filter of [
    "a.b.c.0.d.e=1",
    "a.b.c[0].d.e=1",
    "a[b.c][0][d.e]=1",
    'a."b.c".0."d.e"=1',
    "a[b][c]=2",
    "a.b.x=3",
    'a["f g=]"]=4',
    ".a.b.y=5",
    "a.b.c.0.d.e a.b.z!=1",
  ]) {
    assert.ok(parseFilter(filter)(message), filter)
  }
  for (const filter of ["a.b.c.0.d", "a.b.c.0.d.e=2", "a[b.x]", "b.c"]) assert.ok(!parseFilter(filter)(message), filter)
})
