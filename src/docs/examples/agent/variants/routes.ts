// Answers straight from the request. It keeps no sessions.
import { streamText } from "ai"
import { Hono } from "hono"
import { Weir } from "weir-client"
import { model } from "../../model.ts"

const weir = new Weir({ nodes: (process.env.NODE_URLS ?? "http://127.0.0.1:4437").split(","), token: process.env.WEIR_TOKEN })
export const app = new Hono()

async function* runModel(prompt: string, abortSignal: AbortSignal) {
  for await (const part of streamText({ model, prompt, abortSignal }).fullStream) {
    if (part.type === "error") throw part.error
    if (part.type === "text-delta") yield { type: "text", text: part.text }
  }
}

// The id becomes part of a stream's name, so the routes accept only harmless ones.
const path = "/replies/:reply{[0-9a-f-]+}"

app.post(path, async (c) => {
  const { question } = await c.req.json<{ question: string }>()
  return weir.replies.begin(`replies/${c.req.param("reply")}`, (signal) => runModel(question, signal))
})

app.get(path, (c) => {
  const lastEventId = c.req.header("Last-Event-ID")
  return weir.replies.resume(`replies/${c.req.param("reply")}`, { lastEventId })
})

app.delete(path, async (c) => {
  await weir.replies.stop(`replies/${c.req.param("reply")}`)
  return c.body(null, 204)
})
