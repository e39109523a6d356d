// The official suite against the server at WEIR_URL. Its own command line finds no tests under vitest 4.
import { runConformanceTests } from "@durable-streams/server-conformance-tests"
import { configureGlobal } from "fast-check"

const baseUrl = process.env.WEIR_URL
if (!baseUrl) throw new Error("WEIR_URL must be the base URL of the server under test")

// The suite has no logins. Workers send the tokens of their wakes, which stay.
const token = process.env.WEIR_TOKEN
if (token) {
  const send = globalThis.fetch
  globalThis.fetch = (input, init) => {
    const headers = new Headers(init?.headers)
    if (!headers.has("Authorization")) headers.set("Authorization", `Bearer ${token}`)
    return send(input, { ...init, headers })
  }
}

// The suite's properties would draw new seeds in each run.
configureGlobal({ seed: Number(process.env.SEED ?? 1) })

runConformanceTests({ baseUrl, longPollTimeoutMs: 1000, subscriptions: true })
