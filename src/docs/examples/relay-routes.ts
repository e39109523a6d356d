import { convertToModelMessages, streamText, toUIMessageStream, type UIMessage } from "ai"
import { Hono } from "hono"
import { Weir } from "weir-client"
import { respond, resume, stop } from "weir-client/ai"
import { model } from "./model.ts"

const weir = new Weir({ nodes: "http://127.0.0.1:4437" })
const lastReplies = new Map<string, string>()
export const app = new Hono()

app.post("/api/chat", async (c) => {
  const { id, messages } = await c.req.json<{ id: string; messages: UIMessage[] }>()
  const prompt = await convertToModelMessages(messages)
  const name = `replies/${crypto.randomUUID()}`
  lastReplies.set(id, name)
  const generate = (abortSignal: AbortSignal) => toUIMessageStream(streamText({ model, prompt, abortSignal }))
  return respond(weir, { mode: "relay", instant: true, name, messages, generate })
})
app.get("/api/chat/:id/stream", (c) => resume(weir, lastReplies.get(c.req.param("id")), { mode: "relay" }))
app.delete("/api/chat/:id/stream", (c) => stop(weir, lastReplies.get(c.req.param("id"))))
