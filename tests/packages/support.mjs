import assert from "node:assert/strict"
import { createHmac, randomUUID } from "node:crypto"
import { setTimeout as sleep } from "node:timers/promises"
import { Weir } from "weir-client"

export const nodes = process.env.NODES.split(" ")
export const token = process.env.TOKEN
export const weir = new Weir({ nodes, token })
export const newName = () => `tests/${randomUUID()}`
export const range = (count) => Array.from({ length: count }, (_, index) => index)

export function jwt(seconds, grant = "read:tests") {
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url")
  const text = `${encode({ alg: "HS256" })}.${encode({ exp: Math.ceil(Date.now() / 1000) + seconds, weir: grant })}`
  return `${text}.${createHmac("sha256", process.env.JWT_SECRET).update(text).digest("base64url")}`
}

export async function until(condition) {
  for (const deadline = Date.now() + 120_000; Date.now() < deadline; await sleep(20)) {
    const result = await condition()
    if (result) return result
  }
  assert.fail(`timed out: ${condition}`)
}
