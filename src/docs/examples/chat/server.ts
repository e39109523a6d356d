// The chat's backend. It writes each conversation to a stream, which the page reads directly from Weir.
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { fileURLToPath } from "node:url"
import { DurableStream, IdempotentProducer } from "@durable-streams/client"
import { serve } from "@hono/node-server"
import { buildSync } from "esbuild"
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { failover, links, options } from "../weir.ts"
import { reply } from "./model.ts"

/** A message in the stream. `turn` ties a reply to its question, as several replies may be written at once. */
export type ChatEvent = { turn: string; type: "question" | "token" | "end"; text: string }

const LINK_SECONDS = Number(process.env.LINK_SECONDS ?? 600)
const IDLE_SECONDS = 7 * 24 * 3600

/** Creates the conversation's stream, or confirms that it exists. */
function open(id: string): Promise<DurableStream> {
  return DurableStream.create({ ...options(`chat/${id}`), contentType: "application/json", ttlSeconds: IDLE_SECONDS })
}

/** Resolves when the question is stored. The reply continues in the background, even if the page is closed. */
async function ask(stream: DurableStream, question: string): Promise<void> {
  const turn = randomUUID()
  // flush() resolves even after a failed append: only onError reports it.
  let failure: Error | undefined
  const producer = new IdempotentProducer(stream, turn, { fetch: failover, onError: (error) => (failure ??= error) })

  function append(type: ChatEvent["type"], text: string): void {
    if (failure) throw failure
    producer.append(JSON.stringify({ turn, type, text } satisfies ChatEvent))
  }
  async function flush(): Promise<void> {
    await producer.flush()
    if (failure) throw failure
  }
  async function generate(): Promise<void> {
    let ending = " [interrupted]"
    try {
      for await (const token of reply(question)) append("token", token)
      ending = ""
    } finally {
      append("end", ending)
      await flush()
    }
  }

  append("question", question)
  await flush()
  generate().catch(console.error)
}

const file = (name: string) => fileURLToPath(new URL(name, import.meta.url))
const html = readFileSync(file("index.html"), "utf8")
const [script] = buildSync({ entryPoints: [file("page.ts")], bundle: true, format: "esm", write: false }).outputFiles

const app = new Hono()
app.get("/", (c) => c.redirect(`/chats/${randomUUID()}`))
app.get("/page.js", (c) => c.body(script.text, 200, { "Content-Type": "text/javascript" }))

// Anyone who knows a conversation's id may use it. Check your user's session here.
const chat = app.basePath("/chats/:id{[0-9a-f-]{36}}")
chat.get("/", (c) => c.html(html))
chat.post("/links", async (c) => {
  await open(c.req.param("id"))
  return c.json(links(`chat/${c.req.param("id")}`, LINK_SECONDS))
})
chat.post("/questions", bodyLimit({ maxSize: 16_384 }), async (c) => {
  const question = (await c.req.text()).trim()
  if (!question) return c.text("The question is empty", 400)
  await ask(await open(c.req.param("id")), question)
  return c.body(null, 202)
})

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3000) }, ({ port }) => {
  console.log(`Chat on http://127.0.0.1:${port}`)
})
