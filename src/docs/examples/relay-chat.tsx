// The page of the Next.js and FastAPI examples. It talks only to its backend, with the AI SDK's own transport.
"use client"
import { useChat } from "@ai-sdk/react"
import type { UIMessage } from "ai"
import { Conversation } from "./view.tsx"

export function Chat({ id, messages }: { id: string; messages: UIMessage[] }) {
  const chat = useChat({ id, messages, resume: messages.at(-1)?.role === "user" })
  async function stop(): Promise<void> {
    void chat.stop()
    const response = await fetch(`/api/chat/${id}/stream`, { method: "DELETE" }).catch(() => undefined)
    if (!response?.ok) alert("The reply could not be stopped. Reload the page to try again.")
  }
  return <Conversation {...chat} onStop={stop} />
}
