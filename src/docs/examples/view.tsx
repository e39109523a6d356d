// What all chats show. Nothing here concerns Weir.
import type { UIMessage } from "ai"
import { useSyncExternalStore, type FormEvent, type ReactNode } from "react"

declare global {
  /** The URLs of the nodes, from serve.ts. */
  const NODES: string[]
}

/** Empty while Next.js renders on the server, which has no `location`. */
export const chatId = globalThis.location?.pathname.replace("/chats/", "") ?? ""

export function textOf(message: UIMessage): string {
  return message.parts.map((part) => (part.type === "text" ? part.text : "")).join("")
}

const neverChanges = () => () => {}

/** False in a page from the server whose script has not run yet. Its form would lose the question. */
function useIsHydrated(): boolean {
  return useSyncExternalStore(neverChanges, () => true, () => false)
}

interface ConversationProps<Message> {
  messages: Message[]
  status: string
  error?: Error
  sendMessage: (message: { text: string }) => unknown
  onStop: () => unknown
  /** What follows a message. */
  footer?: (message: Message, index: number) => ReactNode
}

export function Conversation<Message extends UIMessage>(props: ConversationProps<Message>) {
  const { messages, status, error } = props
  const isHydrated = useIsHydrated()
  const isBusy = status === "submitted" || status === "streaming"

  function submit(event: FormEvent<HTMLFormElement>): void {
    event.preventDefault()
    if (isBusy) return
    props.sendMessage({ text: String(new FormData(event.currentTarget).get("text")) })
    event.currentTarget.reset()
  }

  return (
    <>
      <main>
        <div role="log" aria-busy={isBusy}>
          {messages.map((message, index) => (
            <article key={message.id} className={message.role}>
              <p>{textOf(message)}</p>
              {props.footer?.(message, index)}
            </article>
          ))}
          {error && <div role="alert">{error.message}</div>}
        </div>
      </main>
      <form id="ask" onSubmit={submit}>
        <input name="text" aria-label="Question" placeholder="Ask something" autoComplete="off" required autoFocus />
        <button type="button" hidden={!isBusy} onClick={props.onStop}>
          Stop
        </button>
        <button hidden={isBusy} disabled={!isHydrated}>
          Send
        </button>
      </form>
    </>
  )
}
