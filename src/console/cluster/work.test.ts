import assert from "node:assert/strict"
import { test } from "node:test"
import { describeEntry, formatFigures } from "./work"

const ENTRY = {
  node: 3,
  group: 1,
  step: "copying",
  done_bytes: 999,
  total_bytes: 1000,
  seconds_left: null,
  waits_for: null,
  missing_bytes: 0,
  restarts: 0,
  restart_reason: null,
}

test("figures claim no more than is known", () => {
  assert.equal(formatFigures(ENTRY), "999 B of 1 kB (99%)")
  assert.equal(formatFigures({ ...ENTRY, seconds_left: 300 }), "999 B of 1 kB (99%), 5 min left")
  assert.equal(formatFigures({ ...ENTRY, total_bytes: 999 }), "999 B so far")
})

test("an entry says what it waits for, and why it has started over", () => {
  assert.equal(describeEntry(ENTRY), "copying")
  assert.equal(describeEntry({ ...ENTRY, waits_for: "room", missing_bytes: 1500 }), "waits for 1.5 kB more free space")
  assert.equal(
    describeEntry({ ...ENTRY, restarts: 2, restart_reason: "a checksum differs" }),
    "copying; started over 2 times, last because: a checksum differs",
  )
})
