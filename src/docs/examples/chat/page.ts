// The chat's page. It stores nothing: after a reload it reads the stream from the beginning.
import { BackoffDefaults, FetchError, stream } from "@durable-streams/client"
import type { ChatEvent } from "./server.ts"

const log = document.querySelector("main")!
const status = document.querySelector("output")!
const form = document.querySelector("form")!
const input = document.querySelector("input")!

async function post(path: string, body?: string): Promise<Response> {
  const response = await fetch(`${location.pathname}/${path}`, { method: "POST", body })
  if (!response.ok) throw new Error(await response.text())
  return response
}

function render({ turn, type, text }: ChatEvent): void {
  const bubble = (fields: Partial<HTMLElement>) => Object.assign(document.createElement("p"), fields)
  if (type === "question") {
    log.append(bubble({ className: "question", textContent: text }), bubble({ className: "reply writing", id: turn }))
  } else {
    const reply = document.getElementById(turn)
    reply?.append(text)
    reply?.classList.toggle("writing", type !== "end")
  }
}

/** Follows the stream. When a node fails or the link expires, resumes on the next node with a new link. */
async function follow(): Promise<never> {
  let offset = "-1"
  let failures = 0
  for (;;) {
    try {
      const links: string[] = await (await post("links")).json()
      const url = new URL(links[failures % links.length])
      const backoffOptions = { ...BackoffDefaults, maxRetries: 0 }
      const response = await stream<ChatEvent>({ url, offset, live: "sse", backoffOptions })
      status.value = `Connected to ${url.host}`
      const unsubscribe = response.subscribeJson((batch) => {
        batch.items.forEach(render)
        offset = batch.offset
        if (batch.items.length > 0) log.scrollTop = log.scrollHeight
      })
      // The client pauses in a hidden tab and does not always resume, so reconnect when the tab returns.
      document.onvisibilitychange = () => document.hidden || unsubscribe()
      await response.closed.finally(unsubscribe)
    } catch (error) {
      console.warn(error)
      failures++
      // The stream was re-created or trimmed, so the offset is no longer valid.
      if (error instanceof FetchError && [400, 410].includes(error.status)) {
        offset = "-1"
        log.replaceChildren()
      }
    }
    status.value = "Reconnecting…"
    await new Promise((resolve) => setTimeout(resolve, 500))
  }
}

form.addEventListener("submit", (event) => {
  event.preventDefault()
  const question = input.value
  form.reset()
  post("questions", question).catch((error: Error) => {
    input.value ||= question
    alert(`Sending failed: ${error.message}`)
  })
})

void follow()
