import { convertToModelMessages, streamText, toUIMessageStream, type UIMessage } from "ai"
import { Weir } from "weir-client"
import { respond, resume, stop } from "weir-client/ai"
import { model } from "../model.ts"
import { servePage } from "../serve.ts"
import { nodes, token } from "../settings.ts"

const weir = new Weir({ nodes, token })
const app = servePage(new URL("page.tsx", import.meta.url), nodes)

async function history(id: string): Promise<UIMessage[]> {
  await weir.create(`chats/${id}`)
  return (await weir.read<UIMessage>(`chats/${id}`)).messages
}
const replyName = (id: string, messages: UIMessage[]) => `replies/${id}/${messages.findLast((m) => m.role === "user")?.id}`
const lastReply = async (id: string) => replyName(id, await history(id))

app.post("/api/chat", async (c) => {
  const { id, messages } = await c.req.json<{ id: string; messages: UIMessage[] }>()
  return respond(weir, {
    name: replyName(id, messages),
    messages,
    async generate(abortSignal) {
      await weir.append(`chats/${id}`, messages.slice(-1))
      return toUIMessageStream(streamText({ model, messages: await convertToModelMessages(messages), abortSignal }))
    },
    onEnd: ({ message }) => weir.append(`chats/${id}`, [message]),
  })
})
app.get("/api/chat/:id", async (c) => c.json(await history(c.req.param("id"))))
app.get("/api/chat/:id/stream", async (c) => resume(weir, await lastReply(c.req.param("id"))))
app.delete("/api/chat/:id/stream", async (c) => stop(weir, await lastReply(c.req.param("id"))))
