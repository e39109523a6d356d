// A model with OpenAI's API, whose replies last as long as a test needs, on a machine of any speed.
import { createServer } from "node:http"
import { json } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { listen } from "../kit/node/ports.mjs"

/**
 * It replies "re: QUESTION". To "count" it counts until `finish` is called, and after "fail" it breaks off. `calls` has each
 * call's `prompt`, the `text` so far, and when it was aborted.
 */
export async function startModel() {
  const calls = []
  const server = createServer(async (request, response) => {
    const prompt = (await json(request)).messages.map(({ content }) => content)
    const call = { prompt, text: "" }
    calls.push(call)
    response.on("close", () => response.writableEnded || (call.abortedAt = performance.now()))
    response.writeHead(200, { "Content-Type": "text/event-stream" })
    const chunk = { id: `call-${calls.length}`, object: "chat.completion.chunk", created: 1, model: "test" }
    const send = (choice) => response.write(`data: ${JSON.stringify({ ...chunk, choices: [{ index: 0, ...choice }] })}\n\n`)
    const say = (content) => send({ delta: { content } }, (call.text += content))
    say(`re: ${prompt.at(-1)}`)
    for (let count = 0; prompt.at(-1) === "count" && !call.isFinished && !call.abortedAt; await sleep(50)) {
      if (!call.isPaused) say(` ${count++}`)
    }
    if (prompt.at(-1) === "fail") send({ delta: 0 })
    else send({ delta: {}, finish_reason: "stop" })
    response.end("data: [DONE]\n\n")
  })
  const port = await listen(server)
  return {
    variables: { MODEL_URL: `http://127.0.0.1:${port}`, MODEL: "test" },
    calls,
    /** Ends a call, by default the last. Returns its whole reply. */
    finish(call = calls.at(-1)) {
      call.isFinished = true
      return call.text
    },
  }
}
