import assert from "node:assert/strict"
import { createHmac, randomUUID } from "node:crypto"
import { setTimeout as sleep } from "node:timers/promises"
import { Weir } from "weir-client"

export const nodes = process.env.NODES.split(" ")
export const token = process.env.TOKEN
export const weir = new Weir({ nodes, token })
export const newName = () => `tests/${randomUUID()}`
export const stored = async (name) => (await weir.read(name)).messages
export const range = (count) => Array.from({ length: count }, (_, index) => index)

export function jwt(seconds, grant = "read:tests") {
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url")
  const text = `${encode({ alg: "HS256" })}.${encode({ exp: Math.ceil(Date.now() / 1000) + seconds, weir: grant })}`
  return `${text}.${createHmac("sha256", process.env.JWT_SECRET).update(text).digest("base64url")}`
}

/** Lets the writers of a client share requests although it has a custom `fetch`, with which a test watches them or causes faults. */
export function sharing(client) {
  Object.assign(client.connection, { hasOneIdentity: true, watchWire: () => () => true })
  return client
}

/** Node.js 20 lacks `Promise.withResolvers`. */
export function withResolvers() {
  const resolvers = {}
  const promise = new Promise((resolve, reject) => Object.assign(resolvers, { resolve, reject }))
  return { promise, ...resolvers }
}

/** Interrupts a client's replies. Their grace period has no option, and a busy machine needs longer to store their ends. */
export function drainUnhurried({ replies }) {
  const { setTimeout } = globalThis
  for (const draft of replies.drafts) {
    const interrupt = draft.interrupt.bind(draft)
    draft.interrupt = () => {
      globalThis.setTimeout = (callback, ms) => setTimeout(callback, 100 * ms)
      queueMicrotask(() => (globalThis.setTimeout = setTimeout))
      interrupt()
    }
  }
  return replies.drain({ timeoutMs: 0 })
}

const tests = new Map()

export function test(name, body) {
  tests.set(name, body)
}

/** Runs tests at the same time, which the `node:test` of Deno and Bun cannot, and ends the process. */
export async function describe(subject, addTests) {
  addTests()
  const timeLimit = sleep(600_000).then(() => assert.fail("timed out"))
  let failures = 0
  async function run([name, body]) {
    try {
      await Promise.race([body(), timeLimit])
      console.log(`ok: ${subject}: ${name}`)
    } catch (error) {
      failures++
      console.error(`FAILED: ${subject}: ${name}`, error)
    }
  }
  await Promise.all([...tests].map(run))
  process.exit(failures > 0 ? 1 : 0)
}
