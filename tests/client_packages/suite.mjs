// What tests need that do not import the package themselves.
import assert from "node:assert/strict"
import { createHmac, randomUUID } from "node:crypto"
import { setTimeout as sleep } from "node:timers/promises"

export const nodes = process.env.NODES.split(" ")
export const token = process.env.TOKEN
export const newName = () => `tests/${randomUUID()}`
export const range = (count) => Array.from({ length: count }, (_, index) => index)

export function jwt(seconds, grant = "read:tests") {
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url")
  const text = `${encode({ alg: "HS256" })}.${encode({ exp: Math.ceil(Date.now() / 1000) + seconds, weir: grant })}`
  return `${text}.${createHmac("sha256", process.env.JWT_SECRET).update(text).digest("base64url")}`
}

/** Node.js 20 lacks `Promise.withResolvers`. */
export function withResolvers() {
  const resolvers = {}
  const promise = new Promise((resolve, reject) => Object.assign(resolvers, { resolve, reject }))
  return { promise, ...resolvers }
}

const tests = new Map()

export function test(name, body) {
  tests.set(name, body)
}

/** Runs tests at the same time, which the `node:test` of Deno and Bun cannot, and ends the process. */
export async function describe(subject, addTests, { concurrency = Infinity } = {}) {
  addTests()
  let failures = 0
  async function run([name, body]) {
    try {
      await Promise.race([body(), sleep(600_000).then(() => assert.fail("timed out"))])
      console.log(`ok: ${subject}: ${name}`)
    } catch (error) {
      failures++
      console.error(`FAILED: ${subject}: ${name}`, error)
    }
  }
  const waiting = [...tests]
  async function runWaiting() {
    while (waiting.length > 0) await run(waiting.shift())
  }
  await Promise.all(range(Math.min(concurrency, tests.size)).map(runWaiting))
  process.exit(failures > 0 ? 1 : 0)
}
