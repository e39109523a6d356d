import { useChat } from "@ai-sdk/react"
import type { UIMessage } from "ai"
import { createRoot } from "react-dom/client"
import { Weir } from "weir-client"
import { WeirChatTransport } from "weir-client/ai"
import { chatId, Conversation } from "../view.tsx"

const transport = new WeirChatTransport({ weir: new Weir({ nodes: NODES }) })
const messages: UIMessage[] = await (await fetch(`/api/chat/${chatId}`, { cache: "no-store" })).json()

function Chat() {
  const chat = useChat({ id: chatId, messages, transport, resume: true })
  return <Conversation {...chat} onStop={() => transport.stop(chatId).catch(alert)} />
}

createRoot(document.querySelector("#app")!).render(<Chat />)
