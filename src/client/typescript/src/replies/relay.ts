// Sends a reply to the page as the SDK's own event stream.
import { UI_MESSAGE_STREAM_HEADERS, type UIMessageChunk } from "ai"
import { isTransient } from "../errors.ts"
import { settlesWithin } from "../time.ts"
import { FAILURE, ReplyChunks, type Rebuild, type ReplyBatch } from "../ai/reply.ts"

/** Proxies close a silent response, and some servers send the headers only with the first bytes. */
const COMMENT = ":\n\n"
const SILENCE_MS = 10_000
const UNREACHABLE: UIMessageChunk = { type: "error", errorText: "The reply cannot be reached." }

interface Relay {
  /** The signal aborts when the page leaves. */
  follow: (signal: AbortSignal) => AsyncIterable<ReplyBatch>
  rebuild?: Rebuild
  /** The response ends only after this. */
  work: Promise<void>
  onError: (error: unknown) => void
}

export function relay(options: Relay): Response {
  const page = new AbortController()
  const events = eventsOf(options, page.signal)
  const encoder = new TextEncoder()
  let next = events.next()
  const body = new ReadableStream<Uint8Array>({
    start: (output) => output.enqueue(encoder.encode(COMMENT)),
    async pull(output) {
      const result = (await settlesWithin(SILENCE_MS, next)) ? await next : undefined
      if (page.signal.aborted) return
      if (result?.done) return output.close()
      if (result) next = events.next()
      output.enqueue(encoder.encode(result?.value ?? COMMENT))
    },
    cancel() {
      page.abort()
      events.return().catch(() => {})
    },
  })
  // Middleware that compresses would hold the events back.
  return new Response(body, { headers: { ...UI_MESSAGE_STREAM_HEADERS, "cache-control": "no-cache, no-transform" } })
}

async function* eventsOf({ follow, rebuild, work, onError }: Relay, signal: AbortSignal): AsyncGenerator<string, void> {
  const reply = new ReplyChunks(rebuild)
  let last: UIMessageChunk[] = []
  try {
    for await (const batch of follow(signal)) {
      const chunks = reply.add(batch)
      // A page leaves at an error, which may end a serverless function before it has saved the reply.
      const errorIndex = batch.closed ? chunks.findIndex(({ type }) => type === "error") : -1
      if (errorIndex >= 0) last = chunks.splice(errorIndex)
      if (chunks.length > 0) yield encode(chunks)
    }
    await work
  } catch (error) {
    if (signal.aborted) return
    onError(error)
    last = reply.add({ messages: [isTransient(error) ? UNREACHABLE : FAILURE], closed: false, abandoned: false })
  }
  yield `${encode(last)}data: [DONE]\n\n`
}

function encode(chunks: UIMessageChunk[]): string {
  return chunks.map((chunk) => `data: ${JSON.stringify(chunk)}\n\n`).join("")
}
