import { convertToModelMessages, streamText, toUIMessageStream, type UIMessage } from "ai"
import { Weir } from "weir-client"
import { respond, resume, stop } from "weir-client/ai"
import { model } from "../model.ts"
import { servePage } from "../serve.ts"
import { nodes, token } from "../settings.ts"

const weir = new Weir({ nodes, token })
const app = servePage(new URL("page.tsx", import.meta.url), nodes)

// A chat's last entry has its messages, and names the reply to them.
type Entry = { messages: UIMessage[]; reply: string }
async function lastEntry(id: string): Promise<Entry | undefined> {
  await weir.create(`chats/${id}`)
  return (await weir.read<Entry>(`chats/${id}`, { tail: 1 })).messages[0]
}

app.post("/api/chat", async (c) => {
  const { id, messages } = await c.req.json<{ id: string; messages: UIMessage[] }>()
  const asked = (await lastEntry(id))?.messages.findLast(({ role }) => role === "user")
  if (asked && !messages.some(({ id }) => id === asked.id)) return c.text("Another tab has asked since. Reload.", 409)
  const prompt = await convertToModelMessages(messages, { ignoreIncompleteToolCalls: true })
  const name = `replies/${crypto.randomUUID()}`
  return respond(weir, {
    name,
    messages,
    async generate(abortSignal) {
      await weir.append(`chats/${id}`, [{ messages, reply: name }])
      return toUIMessageStream(streamText({ model, prompt, abortSignal }))
    },
  })
})
app.get("/api/chat/:id", async (c) => c.json((await lastEntry(c.req.param("id")))?.messages ?? []))
app.get("/api/chat/:id/stream", async (c) => resume(weir, (await lastEntry(c.req.param("id")))?.reply))
app.delete("/api/chat/:id/stream", async (c) => stop(weir, (await lastEntry(c.req.param("id")))?.reply))
