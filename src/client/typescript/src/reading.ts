// How a page reads server-sent events over a connection that may die at any time, also without an error.
import { createParser, type EventSourceMessage } from "eventsource-parser"
import { abortable, sleep } from "./time.ts"

/** A backend sends a comment this often. Proxies close a silent response, and Bun does so after 8 to 12 s. */
export const COMMENT_MS = 5000
/** After so long without a byte, the connection to a backend is dead. A long tool call still has comments. */
export const SILENCE_MS = 3 * COMMENT_MS

/** The events of a response. Its reader stays with the caller. */
export async function* eventsOf(reader: Pick<ReadableStreamDefaultReader<Uint8Array>, "read">): AsyncGenerator<EventSourceMessage> {
  const decoder = new TextDecoder()
  const parsed: EventSourceMessage[] = []
  const parser = createParser({ onEvent: (event) => parsed.push(event) })
  for (;;) {
    const { done, value } = await reader.read()
    if (done) return
    parser.feed(decoder.decode(value, { stream: true }))
    yield* parsed.splice(0)
  }
}

export function isEventStream({ headers }: Response): boolean {
  return Boolean(headers.get("content-type")?.startsWith("text/event-stream"))
}

/** A login page, or the fallback page of an unknown route, has the status 200 too. Frameworks also give this type to plain text. */
export async function isWebPage(response: Response): Promise<boolean> {
  if (!response.headers.get("content-type")?.startsWith("text/html")) return false
  return /^\s*</.test(await unlessSilent(response.text(), SILENCE_MS))
}

/** The same body of a backend's response, which fails as a lost connection does once it is silent. */
export function failingOnSilence(body: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  const reader = body.getReader()
  const pull = async (output: ReadableStreamDefaultController<Uint8Array>) => {
    try {
      const { done, value } = await unlessSilent(reader.read(), SILENCE_MS)
      if (done) output.close()
      else output.enqueue(value)
    } catch (error) {
      reader.cancel().catch(() => {})
      throw error
    }
  }
  return new ReadableStream({ pull, cancel: (reason) => reader.cancel(reason) }, { highWaterMark: 0 })
}

/** Waits for the network, but for no longer than `ms`. */
export async function unlessSilent<T>(arrival: Promise<T>, ms: number): Promise<T> {
  const silence = new AbortController()
  // `fetch` rejects with this class, and `useChat` also looks for the word "network".
  const giveUp = () => silence.abort(new TypeError("network error: the connection is silent"))
  const timer = setTimeout(giveUp, ms)
  // Timers stand still while a device sleeps, but the date does not.
  const deadline = Date.now() + ms
  const stopListening = onWake(() => Date.now() >= deadline && giveUp())
  try {
    return await abortable(arrival, silence.signal)
  } finally {
    clearTimeout(timer)
    stopListening()
  }
}

/** The pause before the next connection. It ends early when that is likely to succeed. */
export async function pauseBeforeRetry(ms: number, signal: AbortSignal | undefined): Promise<void> {
  const woken = new AbortController()
  const stopListening = onWake(() => woken.abort())
  try {
    await abortable(sleep(ms, woken.signal).catch(() => {}), signal)
  } finally {
    woken.abort()
    stopListening()
  }
}

/** Whether the device knows that it has no network. */
export function isOffline(): boolean {
  return globalThis.navigator?.onLine === false
}

/** Calls `listener` when the device comes online, or the tab is shown. Returns a function that cancels this. */
function onWake(listener: () => void): () => void {
  const page: Document | undefined = globalThis.document
  if (!page) return () => {}
  const onShown = () => page.hidden || listener()
  globalThis.addEventListener?.("online", listener)
  page.addEventListener("visibilitychange", onShown)
  return () => {
    globalThis.removeEventListener?.("online", listener)
    page.removeEventListener("visibilitychange", onShown)
  }
}
