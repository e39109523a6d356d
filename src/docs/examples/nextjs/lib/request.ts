import { safeValidateUIMessages, type UIMessage } from "ai"

/** What `useChat` posts, or nothing unless that is a conversation which ends with a question. */
export async function parseRequest(request: Request): Promise<{ id: string; messages: UIMessage[]; question: UIMessage } | undefined> {
  const body = await request.json().catch(() => undefined)
  const messages = await safeValidateUIMessages({ messages: body?.messages })
  if (!messages.success || typeof body.id !== "string") return undefined
  const question = messages.data.at(-1)
  return question?.role === "user" ? { id: body.id, messages: messages.data, question } : undefined
}
