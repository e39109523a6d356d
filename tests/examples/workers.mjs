// Runs a worker of each guide with the tokens of the examples' README, and shows what the workers have done.
import { existsSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { isDeepStrictEqual } from "node:util"
import { basePort, blocks, home, start, until } from "./reader.mjs"

export const [createTokens] = blocks("examples/README.md", "sh")
export const hookPort = basePort + 25

export const startReceiver = (nodes, variables) =>
  start(`node orders/webhook.ts ${nodes.join(" ")}`, { WEIR_TOKEN_FILE: "orders.token", PORT: hookPort, ...variables })

export const startAgent = (nodes, variables) =>
  start(`"$PYTHON" sessions/worker.py ${nodes.join(" ")}`, { WEIR_TOKEN_FILE: "sessions.token", ...variables })

/** What the scripted model of `sessions` answers. */
export function scriptedAnswer(question) {
  const [, script] = readFileSync(new URL("../../src/docs/examples/sessions/model.py", import.meta.url), "utf8").match(/SCRIPT = "(.*)"/)
  return `You asked: “${question}” ${script} `
}

/** Whether a subscription of a server without authentication has handled everything. A new one has yet to find its streams. */
export async function isIdle(subscription) {
  const response = await fetch(`http://127.0.0.1:${basePort}/v1/stream/__ds/subscriptions/${subscription}`)
  const { condition, linked_streams } = await response.json()
  return condition === "idle" && linked_streams > 0
}

/** An order's row in a projection, such as "paid 630". */
export function rowOf(stream, projection = "totals-1") {
  const file = join(home, `${projection}.db`)
  if (!existsSync(file)) return undefined
  const database = new DatabaseSync(file, { timeout: 60_000 })
  try {
    if (!database.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'orders'").get()) return undefined
    return database.prepare("SELECT status || ' ' || cents AS row FROM orders WHERE stream = ?").get(stream)?.row
  } finally {
    database.close()
  }
}

/** Gives work to both workers. `operator` runs a shell script with the operator's token. */
export function workFor(operator) {
  const append = (stream, event) =>
    operator(`weir stream create '${stream}' --content-type application/json && weir stream append '${stream}' '${JSON.stringify(event)}'`)

  async function textOf(stream) {
    const lines = (await operator(`weir stream read '${stream}'`)).match(/^{.*/gm)
    const events = lines.map((line) => JSON.parse(line))
    const answer = events.slice(events.findLastIndex(({ type }) => type === "start"))
    return { ends: events.filter(({ type }) => type === "end").length, answer: answer.map(({ text = "" }) => text).join("") }
  }

  return {
    /** Adds an item of 100 cents to an order, and asks in a session of the same id. */
    give: (id) =>
      Promise.all([append(`orders/${id}`, { type: "added", item: "tea", cents: 100 }), append(`sessions/${id}`, { type: "question", text: "Tea?" })]),

    /** Waits until the order has so many items, and the session so many answers. */
    async isDone(id, count) {
      await until(() => rowOf(`orders/${id}`) === `open ${100 * count}`)
      await until(async () => isDeepStrictEqual(await textOf(`sessions/${id}`), { ends: count, answer: scriptedAnswer("Tea?") }))
    },
  }
}
