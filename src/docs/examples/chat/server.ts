// The chat's routes. The page reads its chats and their replies directly from Weir.
import { randomUUID } from "node:crypto"
import type { Context } from "hono"
import { getCookie, setCookie } from "hono/cookie"
import { HTTPException } from "hono/http-exception"
import { sign } from "hono/jwt"
import { WeirError } from "weir-client"
import { resume, stop } from "weir-client/ai"
import { z } from "zod"
import { servePage } from "../serve.ts"
import { jwtSecret, nodes } from "../settings.ts"
import { ask, lastReply, regenerate, weir } from "./chats.ts"
import { chatsOf } from "./messages.ts"

const JWT_SECONDS = Number(process.env.JWT_SECONDS ?? 600)

// An id is one segment of a stream's name.
const Id = z.string().regex(/^[\w-]{1,40}$/, "Use up to 40 letters, digits, - and _")
const Text = z.object({ type: z.literal("text"), text: z.string().trim().min(1).max(4000) })
const Question = z.object({ id: Id, role: z.literal("user"), parts: z.tuple([Text]) })

/** Anyone can claim any id here. Replace this and /login with your own sessions. */
function userOf(c: Context): string {
  return Id.catch("guest").parse(getCookie(c, "user"))
}

const chatOf = (c: Context) => Id.parse(c.req.param("id"))
const bodyOf = (c: Context) => c.req.json().catch(() => undefined)

const app = servePage(new URL("page.tsx", import.meta.url), nodes)

app.post("/login", async (c) => {
  setCookie(c, "user", Id.parse((await c.req.parseBody()).user), { httpOnly: true, sameSite: "Lax" })
  return c.redirect("/", 303)
})
app.post("/session", async (c) => {
  const user = userOf(c)
  const jwt = jwtSecret && (await sign({ sub: user, exp: Math.floor(Date.now() / 1000) + JWT_SECONDS }, jwtSecret))
  return c.json({ user, jwt })
})

app.post("/api/chat", async (c) => {
  const { id, question } = z.object({ id: Id, question: Question }).parse(await bodyOf(c))
  const user = userOf(c)
  // A repeated create would not confirm a fork.
  if (!(await weir.head(chatsOf(user) + id))) await weir.create(chatsOf(user) + id)
  return ask(user, id, question)
})
app.get("/api/chat/:id/stream", async (c) => resume(weir, await lastReply(userOf(c), chatOf(c))))
app.delete("/api/chat/:id/stream", async (c) => stop(weir, await lastReply(userOf(c), chatOf(c))))
app.post("/api/chat/:id/forks", async (c) => {
  const { question } = z.object({ question: Id }).parse(await bodyOf(c))
  const id = randomUUID()
  await regenerate(userOf(c), chatOf(c), question, id)
  return c.json({ id })
})

app.onError((error, c) => {
  if (error instanceof HTTPException) return error.getResponse()
  if (error instanceof z.ZodError) return c.text(z.prettifyError(error), 400)
  switch (error instanceof WeirError && error.type) {
    case "quota-exceeded":
      return c.text("Your storage is full. Delete a chat.", 413)
    case "offset-mismatch":
    case "stream-exists":
      return c.text("Another tab was faster.", 409)
    case "stream-not-found":
    case "stream-gone":
    case "name-held":
      return c.text("This chat was deleted.", 404)
  }
  console.error(error)
  return c.text("Something went wrong. Try again.", 500)
})
