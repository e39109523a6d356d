// The options that mod.rs passes, and waiting.
import { setTimeout as sleep } from "node:timers/promises"
import { parseArgs } from "node:util"

const names = ["weir", "ports", "playwright", "chromium", "timeout-ms"]
export const args = parseArgs({ options: Object.fromEntries(names.map((name) => [name, { type: "string" }])) }).values

export const TIMEOUT_MS = Number(args["timeout-ms"] ?? 90_000)

/** Repeats `check` until it does not throw. */
export async function eventually(check) {
  for (const deadline = Date.now() + TIMEOUT_MS; ; await sleep(100)) {
    try {
      return await check()
    } catch (error) {
      if (Date.now() > deadline) throw error
    }
  }
}
