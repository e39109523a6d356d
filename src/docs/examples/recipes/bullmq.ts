// A worker of BullMQ, which writes the replies that fastify.ts has reserved.
import { UnrecoverableError, Worker, type Job } from "bullmq"
import { earlierReply, runModel, save, weir } from "./backend.ts"

/** Stands for whatever a job does before its model runs. */
function prepare(question: string): string {
  if (!question.trim()) throw new UnrecoverableError("The question is empty.")
  return question
}

async function answer({ data: { name, question } }: Job<{ name: string; question: string }>): Promise<void> {
  const prompt = prepare(question)
  try {
    await weir.replies.write(name, (signal) => runModel(prompt, signal), { onFinish: (reply) => save(name, reply) })
  } catch (error) {
    // An earlier attempt has written the reply, but may have died or failed before it was saved.
    const earlier = await earlierReply(name, error)
    if (!earlier || earlier.state === "streaming") throw error
    await save(name, earlier)
  }
}

const worker = new Worker("questions", answer, { connection: { url: process.env.REDIS_URL ?? "redis://127.0.0.1:6379" }, concurrency: 100 })

worker.on("failed", async (job, error) => {
  console.error(error)
  if (job?.finishedOn) await weir.replies.fail(job.data.name).catch(console.error)
})

process.on("SIGTERM", async () => {
  await Promise.all([worker.close(), weir.replies.drain({ timeoutMs: 25_000 })])
  process.exit()
})

await worker.waitUntilReady()
console.log("Waiting for jobs")
