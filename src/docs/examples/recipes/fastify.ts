// Replies with Fastify. It queues each question in BullMQ, and bullmq.ts writes the reply.
import { setTimeout as sleep } from "node:timers/promises"
import { Queue } from "bullmq"
import Fastify from "fastify"
import { earlierReply, page, pageScript, port, replyName, weir } from "./backend.ts"

interface Route {
  Params: { id: string }
  Headers: { "last-event-id"?: string }
}

const queue = new Queue("questions", { connection: { url: process.env.REDIS_URL ?? "redis://127.0.0.1:6379" } })
const app = Fastify({ logger: { level: "warn" }, return503OnClosing: false })
app.get("/", (_, reply) => reply.type("text/html").send(page))
app.get("/weir-page.js", (_, reply) => reply.type("text/javascript").send(pageScript))

async function enqueue(name: string, question: string): Promise<void> {
  try {
    // The attempts span four minutes, so that a reply is saved after an outage of the database.
    await queue.add("answer", { name, question }, { attempts: 9, backoff: { type: "exponential", delay: 1000 } })
  } catch (error) {
    await weir.replies.fail(name)
    throw error
  }
}

app.post<Route & { Body: { question: string } }>("/replies/:id", async (request, reply) => {
  const name = replyName(request.params.id)
  try {
    await weir.replies.reserve(name)
    await enqueue(name, request.body.question)
  } catch (error) {
    const earlier = await earlierReply(name, error)
    if (earlier?.state !== "streaming") throw error
  }
  return reply.code(202).send()
})

app.get<Route>("/replies/:id", (request) => {
  return weir.replies.resume(replyName(request.params.id), { lastEventId: request.headers["last-event-id"] })
})

app.delete<Route>("/replies/:id", async (request, reply) => {
  await weir.replies.stop(replyName(request.params.id))
  return reply.code(204).send()
})

process.on("SIGTERM", async () => {
  // A request that is under way may have reserved a reply, and not yet queued its job.
  await Promise.race([app.close(), sleep(5000)])
  process.exit()
})

console.log(`Running on ${await app.listen({ port, host: "127.0.0.1" })}`)
