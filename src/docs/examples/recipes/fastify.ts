// Replies with Fastify. It queues each question in BullMQ, and bullmq.ts writes the reply.
import { Queue } from "bullmq"
import Fastify from "fastify"
import { page, pageScript, port, replyName, weir } from "./backend.ts"

interface Route {
  Params: { id: string }
  Headers: { "last-event-id"?: string }
}

const queue = new Queue("questions", { connection: { url: process.env.REDIS_URL ?? "redis://127.0.0.1:6379" } })
const app = Fastify({ logger: { level: "warn" } })
app.get("/", (_, reply) => reply.type("text/html").send(page))
app.get("/weir-page.js", (_, reply) => reply.type("text/javascript").send(pageScript))

app.post<Route & { Body: { question: string } }>("/replies/:id", async (request, reply) => {
  const name = replyName(request.params.id)
  await weir.replies.reserve(name)
  // The attempts span four minutes, so that a reply is saved after an outage of the database.
  const retries = { attempts: 9, backoff: { type: "exponential", delay: 1000 } }
  await queue.add("answer", { name, question: request.body.question }, retries)
  return reply.code(202).send()
})

app.get<Route>("/replies/:id", (request) => {
  return weir.replies.resume(replyName(request.params.id), { lastEventId: request.headers["last-event-id"] })
})

app.delete<Route>("/replies/:id", async (request, reply) => {
  await weir.replies.stop(replyName(request.params.id))
  return reply.code(204).send()
})

console.log(`Running on ${await app.listen({ port, host: "127.0.0.1" })}`)
