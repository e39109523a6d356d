import assert from "node:assert/strict"
import { test } from "node:test"
import { describeLimits, formOf, limitsOf } from "./limits"

test("an unchanged form keeps every limit exactly", () => {
  for (const limits of [
    { max_requests: 100, max_bytes: 1_000_001, max_live_reads: 5, max_creates: 60 },
    { max_requests: 0, max_bytes: 0 },
  ]) {
    assert.deepEqual(limitsOf(formOf(limits)), limits)
  }
})

test("an empty field leaves the node's limit, and 0 lifts it", () => {
  assert.equal(limitsOf(formOf()), undefined)
  assert.equal(limitsOf(formOf({ max_requests: null })), undefined)
  assert.deepEqual(limitsOf({ max_requests: " ", max_bytes: " 0 " }), { max_bytes: 0 })
})

test("a size without a unit, a fraction and a negative number are refused", () => {
  for (const form of [{ max_bytes: "10" }, { max_requests: "0.5" }, { max_creates: "-1" }]) {
    assert.throws(() => limitsOf(form), /is not a/)
  }
})

test("only a token's own limits are described", () => {
  const limits = { max_requests: 0, max_bytes: 2e6, max_live_reads: null, max_creates: 1200 }
  assert.equal(describeLimits(limits), "unlimited requests/s, 2 MB/s, 1,200 creates/min")
  assert.equal(describeLimits(undefined), "")
})
