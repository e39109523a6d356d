// Writes and follows replies until SIGTERM, for sick.py, and then reports what each follower got and when.
// Usage: node chats.mjs PLAN
// The plan is JSON. Each of its `choices` is an order of the nodes, with `names` for replies that last the whole run.
// Each order also writes one short reply after the other, and follows all replies.
import { writeFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { Weir } from "weir-client"

const plan = JSON.parse(process.argv[2])
const replies = []
const now = () => Date.now() / 1000
const onRetry = ({ error }) => console.error(new Date().toISOString(), error.message)
let isStopping = false

async function write(writer, reply, words) {
  while (reply.written < words && !isStopping) {
    writer.append(reply.written)
    reply.written++
    await sleep(plan.interval_s * 1000)
  }
  await writer.close()
}

// Like a page, a follower has a client of its own, which has not learnt from others which node is sick.
async function follow(nodes, reply) {
  const follower = { words: [], times: [], abandoned: false }
  reply.followers.push(follower)
  for await (const batch of new Weir({ nodes, onRetry }).follow(reply.name)) {
    follower.words.push(...batch.messages)
    follower.abandoned = batch.abandoned
    if (batch.messages.length > 0 || batch.closed) follower.times.push(now())
  }
}

async function runReply(weir, name, words) {
  const reply = { name, began: now(), written: 0, followers: [], errors: [] }
  replies.push(reply)
  const writer = await weir.writer(name, { create: { writerTimeoutSeconds: plan.writer_timeout_s } })
  const tasks = [write(writer, reply, words), ...plan.choices.map((nodes) => follow(nodes, reply))]
  await Promise.all(tasks.map((task) => task.catch((error) => reply.errors.push(String(error)))))
}

async function runLongReplies(nodes, choice) {
  const weir = new Weir({ nodes, onRetry })
  await Promise.all(plan.names[choice].map((name) => runReply(weir, name, Infinity)))
}

async function runShortReplies(nodes, choice) {
  const weir = new Weir({ nodes, onRetry })
  for (let number = 0; !isStopping; number++) await runReply(weir, `typescript-${choice}-${number}`, plan.short_words)
}

process.on("SIGTERM", () => {
  isStopping = true
})
await Promise.all([...plan.choices.map(runLongReplies), ...plan.choices.map(runShortReplies)])
writeFileSync(plan.report, JSON.stringify(replies))
