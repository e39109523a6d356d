// OpenAI's chat completions, as OpenAI and the many compatible servers write them.
import { isValid, type Json } from "../../messages/json"
import { envelope, errorIn, omitIf, type Reading, stopReason } from "../reading"
import { contentOf, wholeMessage } from "./content"

/** How many ids of chunks are remembered. */
const MAX_CHUNK_IDS = 100

interface Reply {
  id: string
  /** The id of its latest chunk, and whether that had a role. */
  chunkId: string
  hadRole: boolean
  /** The id of the latest tool call with each index, and of each call by its own id. */
  callsByIndex: Map<string, string>
  callsById: Map<string, string>
}

export class ChatCompletions {
  private readonly byChunkId = new Map<string, Reply>()
  private latest?: Reply
  private count = 0

  read(message: Json): Reading[] {
    const choices = message.at("choices").items
    if (choices.length === 0) return envelope(message)
    const reply = this.replyOf(message.at("id").text, choices)
    return [...envelope(message), ...choices.flatMap((choice) => this.choice(choice, reply))]
  }

  /** After a whole message or an error, a chunk with a new id begins a new reply. */
  interrupt(): void {
    this.latest = undefined
  }

  /**
   * OpenAI gives all chunks of a reply one id, so replies can be interleaved. Other servers give each chunk its own.
   * A new id therefore continues the latest reply, unless its chunk looks like a first one.
   */
  private replyOf(chunkId: string, choices: Json[]): Reply {
    const deltas = choices.map((choice) => choice.at("delta"))
    const hasRole = deltas.some((delta) => delta.at("role").exists)
    const hasOnlyRole = deltas.every(({ entries }) => entries.every(([key, value]) => key === "role" || value.isEmpty))
    const isFirst = hasRole && (hasOnlyRole || !this.latest?.hadRole)

    let reply = this.byChunkId.get(chunkId)
    if (!reply) reply = isFirst ? undefined : this.latest
    // An id that returns after another one shows that the two are different replies.
    else if (reply.chunkId !== chunkId) reply = undefined
    reply ??= { id: `reply/${this.count++}`, chunkId, hadRole: hasRole, callsByIndex: new Map(), callsById: new Map() }

    reply.chunkId = chunkId
    reply.hadRole = hasRole
    this.latest = reply
    this.byChunkId.delete(chunkId)
    this.byChunkId.set(chunkId, reply)
    const [oldest = ""] = this.byChunkId.keys()
    if (this.byChunkId.size > MAX_CHUNK_IDS) this.byChunkId.delete(oldest)
    return reply
  }

  private choice(choice: Json, reply: Reply): Reading[] {
    const id = `${reply.id}/${choice.at("index").text || 0}`
    const delta = choice.at("delta")
    const message = choice.at("message")
    const reason = choice.at("finish_reason")
    const legacyCall = delta.at("function_call")
    const readings: Reading[] = [
      { omitted: choice.at("index") },
      ...omitIf(delta.at("role"), "assistant"),
      { kind: "text", id, text: choice.at("text") },
      ...contentOf(delta, { kind: "text", id }),
      ...delta.at("tool_calls").items.flatMap((call) => this.toolCall(call, id, reply)),
      { kind: "tool", id: `${id}/function`, name: legacyCall.at("name"), text: legacyCall.at("arguments") },
      ...(message.exists && !delta.exists ? wholeMessage(message) : []),
      ...errorIn(choice),
      ...stopReason(reason),
      ...omitIf(choice.at("native_finish_reason"), reason.text),
    ]
    if (!reason.text) return readings
    reply.callsById.clear()
    return [...readings, { end: id }]
  }

  /** Some servers give all calls the index 0, and some give each delta of a call a new id. A call begins with its name. */
  private toolCall(call: Json, choiceId: string, { callsByIndex, callsById }: Reply): Reading[] {
    if (!call.at("function").exists) return []
    const index = `${choiceId}/${call.at("index").text}`
    const callId = call.at("id").text
    const name = call.at("function.name")
    const text = call.at("function.arguments")
    const isComplete = () => text.text.startsWith("{") && isValid(text.text)
    const begins = !!name.text && (!!callId || isComplete())

    const continued = callsById.get(`${index}/${callId}`) ?? (begins ? undefined : callsByIndex.get(index))
    const id = continued ?? `${index}/${this.count++}`
    callsByIndex.set(index, id)
    if (callId && !continued) callsById.set(`${index}/${callId}`, id)
    return [...envelope(call), ...omitIf(call.at("type"), "function"), { kind: "tool", id, name, text }]
  }
}
