import { resume, stop } from "weir-client/ai"
import { weir } from "@/lib/weir"
import * as database from "@/lib/database"

type Context = { params: Promise<{ id: string }> }

export async function GET(_: Request, { params }: Context): Promise<Response> {
  const name = database.lastReplyName((await params).id)
  if (!name) return new Response(null, { status: 204 })
  return resume(weir, name, { mode: "relay", onEnd: ({ message }) => database.saveReply(name, message) })
}

export async function DELETE(_: Request, { params }: Context): Promise<Response> {
  return stop(weir, database.lastReplyName((await params).id))
}
