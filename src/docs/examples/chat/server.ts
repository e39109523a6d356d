// The chat's backend. It writes each conversation to a stream, which the page reads directly from Weir.
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { fileURLToPath } from "node:url"
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client"
import { serve } from "@hono/node-server"
import { buildSync } from "esbuild"
import { Hono, type Context } from "hono"
import { bodyLimit } from "hono/body-limit"
import { getCookie, setCookie } from "hono/cookie"
import { sign } from "hono/jwt"
import { failover, headers, nodes, options } from "../weir.ts"
import { turnsOf, type ChatEvent, type TurnEvent } from "./events.ts"
import { reply } from "./model.ts"

const SNAPSHOT_AFTER_EVENTS = 200
const SNAPSHOT_TURNS = 10
const JWT_SECONDS = Number(process.env.JWT_SECONDS ?? 600)
const secretFile = process.env.JWT_SECRET_FILE
const secret = secretFile && readFileSync(secretFile, "utf8").trim()

/** Appends the latest turns as one message, once enough events have followed the previous snapshot. */
async function snapshot(name: string): Promise<void> {
  const { url } = options(name)
  const read = await stream<ChatEvent>({ ...options(name), offset: "snapshot", live: false })
  const events = await read.json()
  if (events.length < SNAPSHOT_AFTER_EVENTS) return
  const marks = { "Weir-Snapshot": "true", "Stream-Expected-Offset": read.offset }
  const response = await failover(url, {
    method: "POST",
    headers: { ...headers, ...marks, "Content-Type": "application/json" },
    body: JSON.stringify({ type: "snapshot", turns: turnsOf(events).slice(-SNAPSHOT_TURNS) } satisfies ChatEvent),
  })
  // After 409, another reply is being written, and takes the snapshot when it ends.
  if (!response.ok && response.status !== 409) throw new Error(await response.text())
}

/** Resolves when the question is stored. The reply continues in the background, even if the page is closed. */
async function ask(name: string, question: string): Promise<void> {
  const handle = await DurableStream.create({ ...options(name), contentType: "application/json" })
  const turn = randomUUID()
  // flush() resolves even after a failed append: only onError reports it.
  let failure: Error | undefined
  const producer = new IdempotentProducer(handle, turn, { fetch: failover, onError: (error) => (failure ??= error) })

  function append(type: TurnEvent["type"], text: string): void {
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
    await snapshot(name)
  }

  append("question", question)
  await flush()
  generate().catch(console.error)
}

const file = (name: string) => fileURLToPath(new URL(name, import.meta.url))
const html = readFileSync(file("index.html"), "utf8")
const [script] = buildSync({ entryPoints: [file("page.ts")], bundle: true, format: "esm", write: false }).outputFiles

// A user's id is one segment of a stream's name.
const USER_ID = /^[\w-]{1,40}$/

/** Anyone can claim any id here. Replace this and /login with your own sessions. */
function userOf(c: Context): string {
  return getCookie(c, "user")?.match(USER_ID)?.[0] ?? "guest"
}

const app = new Hono().use(bodyLimit({ maxSize: 16_384 }))
app.get("/", (c) => c.redirect(`/chats/${randomUUID()}`))
app.get("/page.js", (c) => c.body(script.text, 200, { "Content-Type": "text/javascript" }))
app.post("/login", async (c) => {
  const { user } = await c.req.parseBody()
  if (typeof user !== "string" || !USER_ID.test(user)) return c.text("Use up to 40 letters, digits, - and _", 400)
  setCookie(c, "user", user, { httpOnly: true, sameSite: "Lax" })
  return c.redirect("/", 303)
})
app.post("/session", async (c) => {
  const user = userOf(c)
  const jwt = secret && (await sign({ sub: user, exp: Math.floor(Date.now() / 1000) + JWT_SECONDS }, secret))
  return c.json({ user, jwt, nodes })
})

const chat = app.basePath("/chats/:id{[0-9a-f-]{36}}")
chat.get("/", (c) => c.html(html))
chat.post("/questions", async (c) => {
  const question = (await c.req.text()).trim()
  if (!question) return c.text("The question is empty", 400)
  try {
    await ask(`users/${userOf(c)}/chats/${c.req.param("id")}`, question)
  } catch (error) {
    if ((error as { status?: number }).status === 413) return c.text("Your storage is full. Delete a chat.", 413)
    throw error
  }
  return c.body(null, 202)
})

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3000) }, ({ port }) => {
  console.log(`Chat on http://127.0.0.1:${port}`)
})
