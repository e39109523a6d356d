// What the TypeScript recipes share: a client, and stand-ins for your model, your database and your static files.
import { readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { Weir, WeirError, type Reply } from "weir-client"

export const weir = new Weir({ nodes: (process.env.NODE_URLS ?? "http://127.0.0.1:4437").split(","), token: process.env.WEIR_TOKEN })
export const port = Number(process.env.PORT ?? 3000)
export const page = readFileSync(new URL("page.html", import.meta.url), "utf8")
export const pageScript = readFileSync(new URL(import.meta.resolve("weir-client/weir-page.js")), "utf8")

/** The id becomes part of a stream's name, so only harmless ones are accepted. Check here that the reply is the user's. */
export function replyName(id: string): string {
  if (!/^[0-9a-f-]{36}$/.test(id)) throw Object.assign(new Error("There is no such reply."), { status: 404 })
  return `replies/${id}`
}

/** The reply that has the name already, if that is the cause of the error. A browser may repeat a question, and a queue a job. */
export async function earlierReply(name: string, error: unknown): Promise<Reply | undefined> {
  return error instanceof WeirError && error.type === "stream-exists" ? weir.replies.read(name) : undefined
}

/** Repeats the question, word by word. */
export async function* runModel(question: string, signal: AbortSignal): AsyncGenerator<{ text: string }> {
  for (const word of question.split(" ")) yield await sleep(100, { text: `${word} ` }, { signal })
}

/** A job may be repeated, so a real one inserts the reply unless it is saved already. */
export async function save(name: string, { events, state }: Reply): Promise<void> {
  console.log(`Saved ${name} as ${state}, with ${events.length} events.`)
}
