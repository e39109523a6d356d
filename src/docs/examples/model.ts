// A scripted model, unless MODEL_URL and MODEL name one with an OpenAI-compatible API.
import { setTimeout as sleep } from "node:timers/promises"
import { createOpenAICompatible } from "@ai-sdk/openai-compatible"
import type { LanguageModel } from "ai"
import { MockLanguageModelV4 } from "ai/test"

const SCRIPT = `This reply is scripted, so the example needs no API key. The backend appends each word to a stream, \
and this page follows that stream.

Try reloading now, or open the same address in a second tab. Stop works from either tab, and aborts the model.

With three nodes, kill one. The backend repeats its unacknowledged appends on another node, and reading resumes from \
the last offset. No word is lost, and none appears twice. Kill the backend instead, and the reply ends as interrupted.`

const scripted = new MockLanguageModelV4({
  async doStream({ prompt, abortSignal }) {
    const [part] = prompt.findLast((message) => message.role === "user")?.content ?? []
    const words = [`You asked: “${part?.type === "text" ? part.text : ""}” `, ...SCRIPT.split(/(?<= )/)]
    const usage = {
      inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
      outputTokens: { total: words.length, text: words.length, reasoning: 0 },
    }
    const stream = new ReadableStream({
      async start(parts) {
        parts.enqueue({ type: "text-start", id: "1" })
        for (const word of words) {
          parts.enqueue({ type: "text-delta", id: "1", delta: await sleep(150, word, { signal: abortSignal }) })
        }
        parts.enqueue({ type: "text-end", id: "1" })
        parts.enqueue({ type: "finish", finishReason: { unified: "stop", raw: undefined }, usage })
        parts.close()
      },
    })
    return { stream }
  },
})

const { MODEL, MODEL_URL, MODEL_API_KEY } = process.env
if (!MODEL !== !MODEL_URL) throw new Error("set both MODEL_URL and MODEL, or neither")

export const model: LanguageModel =
  MODEL && MODEL_URL
    ? createOpenAICompatible({ name: "model", baseURL: MODEL_URL, apiKey: MODEL_API_KEY })(MODEL)
    : scripted
