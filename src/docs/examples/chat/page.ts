// The chat's page. It stores nothing: after a reload it reads the stream from its snapshot.
import { BackoffDefaults, stream } from "@durable-streams/client"
import { json, pause, post, user, weir } from "./connection.ts"
import { turnsOf, type ChatEvent } from "./events.ts"
import { refreshSidebar } from "./sidebar.ts"

const main = document.querySelector("main")!
const log = document.querySelector("#log")!
const earlier = document.querySelector<HTMLButtonElement>("#earlier")!
const form = document.querySelector<HTMLFormElement>("#ask")!
const input = form.querySelector("input")!

const url = new URL(`/v1/stream/users/${user}${location.pathname}`, location.href)

/** The part of the stream that the page has read. `start` is null if nothing precedes it. */
const unread = () => ({ events: [] as ChatEvent[], start: null as string | null, offset: "snapshot" })
let chat = unread()
let onAsked = () => {}

function render(): void {
  const bubbles = turnsOf(chat.events).flatMap(({ question, reply, done }) => [
    { className: "question", text: question },
    { className: done ? "reply" : "reply writing", text: reply },
  ])
  bubbles.forEach(({ className, text }, index) => {
    const bubble = log.children[index] ?? log.appendChild(document.createElement("p"))
    bubble.className = className
    if (bubble.textContent !== text) bubble.textContent = text
  })
  while (log.children.length > bubbles.length) log.lastChild!.remove()
  earlier.hidden = !chat.start
}

/** Follows the stream, and resumes from the last offset when the connection breaks or falls silent. */
async function follow(): Promise<never> {
  const options = { url, fetch: weir, backoffOptions: { ...BackoffDefaults, maxRetries: 0 } }
  for (;;) {
    const asked = new Promise<void>((resolve) => (onAsked = resolve))
    try {
      const response = await stream<ChatEvent>({ ...options, offset: chat.offset, live: "sse", params: { heartbeat: "2" } })
      if (chat.offset === "snapshot") chat.start = response.headers.get("Stream-Snapshot-Offset")
      const unsubscribe = response.subscribeJson(({ items, offset }) => {
        chat.offset = offset
        if (items.length === 0) return
        chat.events = chat.events.concat(items)
        render()
        main.scrollTop = main.scrollHeight
        if (items.some(({ type }) => type !== "token")) refreshSidebar()
      })
      // The client pauses in a hidden tab and does not always resume, so reconnect when the tab returns.
      document.onvisibilitychange = () => document.hidden || unsubscribe()
      await response.closed.finally(unsubscribe)
    } catch (error) {
      console.warn(error)
      const { status = 0 } = error as { status?: number }
      // The stream was deleted, re-created or trimmed, so the offset is no longer valid.
      if ([400, 404, 410].includes(status)) {
        chat = unread()
        render()
      }
      // A chat has no stream before its first question.
      if (status === 404) await asked
    }
    await pause()
  }
}

/** Pages backwards until another turn appears, or the stream begins. */
async function showEarlier(): Promise<void> {
  const current = chat
  const shown = turnsOf(current.events).length
  while (current.start && turnsOf(current.events).length === shown) {
    const response = await weir(`${url}?offset=-1&tail=500&before=${current.start}`)
    const page = await json<ChatEvent[]>(response)
    current.start = page.length > 0 ? response.headers.get("Stream-Start-Offset") : null
    current.events = page.concat(current.events)
  }
  const fromBottom = main.scrollHeight - main.scrollTop
  render()
  main.scrollTop = main.scrollHeight - fromBottom
}

earlier.addEventListener("click", () => {
  earlier.disabled = true
  void showEarlier().finally(() => (earlier.disabled = false))
})

form.addEventListener("submit", (event) => {
  event.preventDefault()
  const question = input.value
  form.reset()
  post(`${location.pathname}/questions`, question).then(
    () => onAsked(),
    (error: Error) => {
      input.value ||= question
      alert(`Sending failed: ${error.message}`)
    },
  )
})
form.querySelector("button")!.disabled = false

document.querySelector("#delete")!.addEventListener("click", async () => {
  if (!confirm("Delete this chat?")) return
  await weir(url, { method: "DELETE" })
  location.assign("/")
})

document.querySelector<HTMLInputElement>("[name=user]")!.value = user
addEventListener("focus", refreshSidebar)
refreshSidebar()
void follow()
