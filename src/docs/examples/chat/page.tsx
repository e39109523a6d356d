// The chat's page. It stores nothing: every tab follows the chat's stream, and the stream of the reply in progress.
import { useChat } from "@ai-sdk/react"
import { useEffect, useRef, useState } from "react"
import { createRoot } from "react-dom/client"
import { WeirChatTransport } from "weir-client/ai"
import { chatId, Conversation } from "../view.tsx"
import { chatsOf, type Message } from "./messages.ts"
import { post, user, weir } from "./session.ts"
import { Sidebar } from "./sidebar.tsx"

const name = chatsOf(user) + chatId
const NOTES = { streaming: "", complete: "", stopped: "Stopped", failed: "Failed", interrupted: "Interrupted" }

const transport = new WeirChatTransport<Message>({
  weir,
  // The backend has the earlier messages, and would not trust the page's.
  prepareSendMessagesRequest: ({ id, messages }) => ({ body: { id, question: messages.at(-1) } }),
})

const report = (error: Error) => alert(error.message)

/** The messages in the chat's stream. */
function useStoredMessages(): Message[] {
  const [stored, setStored] = useState<Message[]>([])
  useEffect(() => {
    const unmounted = new AbortController()
    async function follow(): Promise<void> {
      const options = { waitForStream: true, onRestart: () => setStored([]), signal: unmounted.signal }
      for await (const { messages } of weir.follow<Message>(name, options)) {
        setStored((earlier) => [...earlier, ...messages])
      }
    }
    follow().catch((error) => unmounted.signal.aborted || report(error))
    return () => unmounted.abort()
  }, [])
  return stored
}

async function regenerate(question: Message): Promise<void> {
  const { id } = await post<{ id: string }>(`/api/chat/${chatId}/forks`, { question: question.id })
  location.assign(`/chats/${id}`)
}

async function deleteChat(): Promise<void> {
  if (!confirm("Delete this chat?")) return
  await transport.stop(chatId).catch(console.warn)
  await weir.delete(name)
  location.assign("/")
}

function App() {
  const stored = useStoredMessages()
  const chat = useChat<Message>({ id: chatId, transport })
  const { messages, status, setMessages, clearError, resumeStream } = chat
  // The status is still "ready" while a resume asks the backend.
  const [isResuming, setResuming] = useState(false)
  const isBusy = isResuming || status === "submitted" || status === "streaming"

  // Between replies, the chat's stream decides what is shown. A question at its end has a reply to follow.
  const shown = useRef(stored)
  useEffect(() => {
    if (isBusy || shown.current === stored) return
    shown.current = stored
    const last = stored.at(-1)
    const hasItsReply = last?.role === "user" && messages.at(-2)?.id === last.id
    if (hasItsReply) return
    setMessages(stored)
    clearError()
    if (last?.role !== "user") return
    setResuming(true)
    void resumeStream().finally(() => setResuming(false))
  }, [stored, isBusy, messages, setMessages, clearError, resumeStream])

  function footer(message: Message, index: number) {
    const isLast = index === messages.length - 1
    if (isBusy || (message.role === "user" && (!isLast || chat.error))) return null
    const question = message.role === "user" ? message : messages[index - 1]
    return (
      <footer>
        <span>{NOTES[message.metadata?.state ?? "complete"]}</span>
        <button className="plain" onClick={() => regenerate(question).catch(report)}>
          Regenerate
        </button>
      </footer>
    )
  }

  return (
    <>
      <Sidebar revision={stored.length} />
      <header>
        <h1>Weir chat</h1>
        <a href="/" className="plain">
          New chat
        </a>
        <button className="plain" onClick={() => deleteChat().catch(report)}>
          Delete chat
        </button>
      </header>
      <Conversation {...chat} status={isResuming ? "streaming" : status} footer={footer} onStop={() => transport.stop(chatId).catch(report)} />
    </>
  )
}

createRoot(document.querySelector("#app")!).render(<App />)
