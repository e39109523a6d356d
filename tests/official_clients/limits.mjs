// The official client under client limits and short logins. Arguments: the server's base URL, and the secret of its JWTs.
import assert from "node:assert/strict"
import { createHmac } from "node:crypto"
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client"
import { until } from "../kit/node/waiting.mjs"
import { done } from "./talk.mjs"

const [base, secret] = process.argv.slice(2)
const url = `${base}/v1/stream/chat`

function bearer(sub, right, seconds = 600) {
  const claims = { sub, weir: [`${right}:chat`], exp: Math.ceil(Date.now() / 1000) + seconds }
  const signed = [{ alg: "HS256" }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".")
  return `Bearer ${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`
}
const options = (sub, right) => ({ url, contentType: "application/json", headers: { Authorization: bearer(sub, right) } })

/** Sends each message in a request of its own, and returns the errors. */
async function produce(sub, right, messages) {
  const errors = []
  const settings = { autoClaim: true, maxBatchBytes: 1, onError: (error) => errors.push(error) }
  const producer = new IdempotentProducer(new DurableStream(options(sub, right)), sub, settings)
  for (const message of messages) {
    producer.append(JSON.stringify(message))
    await producer.flush()
  }
  return errors
}

const chat = await DurableStream.create(options("owner", "all"))
const many = Array.from({ length: 50 }, (_, number) => number)
const large = Array(4).fill("x".repeat(60_000))
assert.deepEqual(await produce("many", "append", many), [])
assert.deepEqual(await produce("large", "append", large), [])
assert.deepEqual(await (await stream({ ...options("reader", "read"), live: false })).json(), [...many, ...large])
done("limited producer")

const errors = await produce("guest", "read", [1])
assert.deepEqual(errors.map((error) => error.status), [400])
done("producer without the right")

const [statuses, seen] = [[], []]
const response = await stream({
  url,
  offset: "now",
  live: "long-poll",
  headers: { Authorization: () => bearer("follower", "read", 3) },
  fetch: async (...request) => {
    const answer = await fetch(...request)
    statuses.push(answer.status)
    return answer
  },
})
response.subscribeJson(({ items }) => void seen.push(...items))
await until(() => statuses.length >= 2)
assert.deepEqual(statuses, [200, 204])
await chat.append('"later"')
await until(() => seen.includes("later"))
done("login expires")
process.exit(0)
