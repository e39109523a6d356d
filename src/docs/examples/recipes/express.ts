// Replies with Express. The model runs in this process.
import { once } from "node:events"
import { setTimeout as sleep } from "node:timers/promises"
import express from "express"
import { sendResponse } from "weir-client"
import { earlierReply, page, pageScript, port, replyName, runModel, save, weir } from "./backend.ts"

const app = express()
app.get("/", (_, res) => res.type("html").send(page))
app.get("/weir-page.js", (_, res) => res.type("js").send(pageScript))

app.post("/replies/:id", express.json(), async (req, res) => {
  const name = replyName(req.params.id)
  const { question } = req.body
  try {
    const response = await weir.replies.begin(name, (signal) => runModel(question, signal), { onFinish: (reply) => save(name, reply) })
    await sendResponse(response, res)
  } catch (error) {
    const earlier = await earlierReply(name, error)
    if (earlier?.state !== "streaming") throw error
    res.sendStatus(202)
  }
})

app.get("/replies/:id", async (req, res) => {
  const response = await weir.replies.resume(replyName(req.params.id), { lastEventId: req.get("Last-Event-ID") })
  await sendResponse(response, res)
})

app.delete("/replies/:id", async (req, res) => {
  await weir.replies.stop(replyName(req.params.id))
  res.sendStatus(204)
})

const server = app.listen(port, "127.0.0.1", () => console.log(`Running on http://127.0.0.1:${port}`))

process.on("SIGTERM", async () => {
  // A request that is under way may still begin a reply.
  await Promise.race([once(server.close(), "close"), sleep(5000)])
  await weir.replies.drain({ timeoutMs: 20_000 })
  process.exit()
})
