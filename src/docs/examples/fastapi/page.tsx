import type { UIMessage } from "ai"
import { createRoot } from "react-dom/client"
import { Chat } from "../relay-chat.tsx"
import { chatId } from "../view.tsx"

const messages: UIMessage[] = await (await fetch(`/api/chat/${chatId}`, { cache: "no-store" })).json()

createRoot(document.querySelector("#app")!).render(<Chat id={chatId} messages={messages} />)
