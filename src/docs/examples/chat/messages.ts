// What the backend and the page agree on. A chat's stream has its questions and finished replies, in turn.
import type { UIMessage } from "ai"
import type { ReplyState } from "weir-client/ai"

export type Message = UIMessage<{
  /** Of a question: where it begins in the chat's stream, and so where a fork can ask it again. */
  offset?: string
  /** Of a reply: how it has ended. */
  state?: ReplyState
}>

export const chatsOf = (user: string) => `users/${user}/chats/`

/** The stream of the tokens of a reply. */
export const replyName = (user: string, chat: string, question: string) => `users/${user}/replies/${chat}/${question}`
