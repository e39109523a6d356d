// The backend's work. It keeps no state, so any number of backends can share it.
import { convertToModelMessages, streamText, toUIMessageStream } from "ai"
import { HTTPException } from "hono/http-exception"
import { RestartError, Weir, WeirError, type Batch, type Position } from "weir-client"
import { readReply, respond, type Reply } from "weir-client/ai"
import { model } from "../model.ts"
import { nodes, token } from "../settings.ts"
import { chatsOf, replyName, type Message } from "./messages.ts"

/** Nobody needs a reply's tokens for long, as the chat has its text by then. */
const ttlSeconds = Number(process.env.REPLY_SECONDS ?? 3600)

export const weir = new Weir({ nodes, token, onRetry: ({ error }) => console.warn(error.message) })

/** Appends a message, unless another request has written since `position`. */
function appendAt(chat: string, { offset, incarnation }: Position, message: Message): Promise<Position> {
  return weir.append(chat, [message], { expectedOffset: offset, incarnation })
}

/** Stores a reply after its question. Its backend does that, or else the one that gets the next question. */
async function store(chat: string, position: Position, { message, state }: Reply<Message>): Promise<void> {
  try {
    await appendAt(chat, position, { ...message, metadata: { state } })
  } catch (error) {
    if (!(error instanceof WeirError && error.type === "offset-mismatch")) throw error
  }
}

/** Reads a chat in which every question has its reply. */
async function readSettled(user: string, id: string): Promise<Batch<Message>> {
  const chat = chatsOf(user) + id
  const log = await weir.read<Message>(chat)
  const last = log.messages.at(-1)
  if (last?.role !== "user") return log
  const reply = await readReply<Message>(weir, replyName(user, id, last.id)).catch((error) => {
    // A policy has trimmed it.
    if (!(error instanceof RestartError)) throw error
  })
  if (reply?.state === "streaming") throw new HTTPException(409, { message: "Wait for the reply, or stop it." })
  const expired: Message = { id: `reply-${last.id}`, role: "assistant", parts: [] }
  await store(chat, log, reply ?? { message: expired, state: "interrupted" })
  // Another tab may have asked meanwhile.
  return readSettled(user, id)
}

/** Begins the reply to a question in an existing chat. */
export async function ask(user: string, id: string, question: Message): Promise<Response> {
  const chat = chatsOf(user) + id
  const log = await readSettled(user, id)
  if (log.messages.some((message) => message.id === question.id)) {
    throw new HTTPException(409, { message: "This question was asked already." })
  }
  const messages = [...log.messages, question].filter(({ parts }) => parts.length > 0)
  let afterQuestion: Position
  return respond(weir, {
    name: replyName(user, id, question.id),
    messages,
    ttlSeconds,
    // The reply's stream exists by now, so a tab that sees the question can follow it.
    async generate(abortSignal) {
      afterQuestion = await appendAt(chat, log, { ...question, metadata: { offset: log.offset } })
      // A reply that was stopped may end with a tool call that has no result.
      const prompt = await convertToModelMessages(messages, { ignoreIncompleteToolCalls: true })
      return toUIMessageStream(streamText({ model, prompt, abortSignal }))
    },
    onEnd: (reply) => store(chat, afterQuestion, reply),
  })
}

/** Asks a question again, in a new chat that shares all earlier messages with the old one. */
export async function regenerate(user: string, id: string, questionId: string, newId: string): Promise<void> {
  const source = chatsOf(user) + id
  const { messages } = await weir.read<Message>(source)
  const question = messages.find((message) => message.id === questionId && message.role === "user")
  if (!question) throw new HTTPException(404, { message: "There is no such question." })
  await weir.create(chatsOf(user) + newId, { fork: { source, offset: question.metadata?.offset } })
  await ask(user, newId, question)
}

/** The name of the reply to the last question. */
export async function lastReply(user: string, id: string): Promise<string | undefined> {
  const { messages } = await weir.read<Message>(chatsOf(user) + id, { tail: 2 })
  const question = messages.findLast(({ role }) => role === "user")
  return question && replyName(user, id, question.id)
}
