import { convertToModelMessages, streamText, toUIMessageStream } from "ai"
import { after } from "next/server"
import { respond, type Reply } from "weir-client/ai"
import { weir } from "@/lib/weir"
import * as database from "@/lib/database"
import { recoverReplies } from "@/lib/recover"
import { parseRequest } from "@/lib/request"
import { model } from "@examples/model"

export async function POST(request: Request): Promise<Response> {
  const body = await parseRequest(request)
  if (!body) return new Response("Send a chat's id and messages that end with a question.", { status: 422 })
  const { id, messages, question } = body
  const prompt = await convertToModelMessages(messages, { ignoreIncompleteToolCalls: true })
  const name = `replies/${crypto.randomUUID()}`
  database.saveQuestion(id, name, question)
  after(recoverReplies(id))

  const generate = (abortSignal: AbortSignal) => toUIMessageStream(streamText({ model, prompt, abortSignal }))
  const onEnd = ({ message }: Reply) => database.saveReply(name, message)
  const onUnstored = (error: unknown) => {
    console.warn(String(error))
    database.markUnstored(name)
  }
  const requestSignal = request.signal
  return respond(weir, { mode: "relay", instant: true, name, messages, generate, onEnd, onUnstored, requestSignal, waitUntil: after })
}
