// Turns a reply's stream into what the AI SDK reads.
import { forPage } from "../errors.ts"
import { readUIMessageStream, type UIMessage, type UIMessageChunk } from "ai"
import type { ReplyBatch as Batch, ReplyState } from "../replies/format.ts"
import { readStored } from "../replies/stored.ts"
import type { Weir } from "../weir.ts"
import { chunksOf } from "./rebuild.ts"

/** The message of `useChat`'s error for a reply whose backend is gone. */
export const INTERRUPTED = "The reply was interrupted."

/** The message of the error itself may have secrets. */
export const FAILURE: UIMessageChunk = { type: "error", errorText: "An error occurred." }

/** What the backend tells the page of a reply. */
export interface Ticket {
  name: string
  /** The value of the parameter `link`. */
  link?: string
  /** Set if the reply has ended, so that the page may have it from the application's database. */
  ended?: true
}

export type ReplyBatch = Batch<UIMessageChunk>

/** Returns the chunks that a page needs of the message that a reply continues. */
export type Rebuild = (continues: UIMessage) => UIMessageChunk[]

export interface Reply<Message extends UIMessage = UIMessage> {
  message: Message
  state: ReplyState
}

/** Follows the chunks of one reply, and gives it a proper end however its stream ends. */
export class ReplyChunks {
  state: ReplyState = "streaming"
  /** The tool calls that wait for a result, and not for the user. A page may give them one at any time. */
  readonly openCalls = new Set<string>()
  messageId: string | undefined
  /** Whether the message's last step has any tool call. */
  stepHasCalls = false
  /** The state that the writer has announced. */
  #announced: ReplyState | undefined
  /** The chunks that would end the parts in progress. */
  readonly #ends = new Map<string, UIMessageChunk>()
  readonly #rebuild: Rebuild | undefined

  /** Without `rebuild`, the reader must have the message that the reply continues. */
  constructor(rebuild?: Rebuild) {
    this.#rebuild = rebuild
  }

  add(batch: ReplyBatch): UIMessageChunk[] {
    const chunks: UIMessageChunk[] = []
    const inputs = new Map<string, { inputTextDelta: string }>()
    for (const chunk of withLastId(batch.messages)) {
      if (isClaim(chunk)) {
        if (!chunk.continues) continue
        chunksOf(chunk.continues).forEach((chunk) => this.#track(chunk))
        chunks.push(...(this.#rebuild?.(chunk.continues) ?? []))
        continue
      }
      if (chunk.type === "tool-input-start") inputs.delete(chunk.toolCallId)
      if (chunk.type === "tool-input-delta") {
        // The SDK parses all of a tool's input again for each delta. Those of several calls may alternate.
        const earlier = inputs.get(chunk.toolCallId)
        if (earlier) {
          earlier.inputTextDelta += chunk.inputTextDelta
          continue
        }
        inputs.set(chunk.toolCallId, chunk)
      }
      // `useChat` reads nothing after an error.
      if (chunk.type === "error") chunks.push(...this.#endParts())
      this.#track(chunk)
      // A reload would otherwise render the page once for each token so far.
      const joined = joinDeltas(chunks.at(-1), chunk)
      if (joined) chunks.pop()
      chunks.push(joined ?? chunk)
    }
    if (!batch.closed) return chunks
    chunks.push(...this.#endParts())
    this.state = this.#announced ?? (batch.abandoned ? "interrupted" : "stopped")
    if (!this.#announced) chunks.push(batch.abandoned ? { type: "error", errorText: INTERRUPTED } : { type: "abort" })
    return chunks
  }

  #track(chunk: UIMessageChunk): void {
    this.stepHasCalls ||= chunk.type.startsWith("tool-")
    switch (chunk.type) {
      case "start":
        this.messageId = chunk.messageId ?? this.messageId
        return
      case "text-start":
        return void this.#ends.set(`text-end ${chunk.id}`, { type: "text-end", id: chunk.id })
      case "reasoning-start":
        return void this.#ends.set(`reasoning-end ${chunk.id}`, { type: "reasoning-end", id: chunk.id })
      case "text-end":
      case "reasoning-end":
        return void this.#ends.delete(`${chunk.type} ${chunk.id}`)
      case "tool-input-available":
        return void this.openCalls.add(chunk.toolCallId)
      case "tool-approval-request":
      case "tool-output-available":
      case "tool-output-denied":
      case "tool-output-error":
        return void this.openCalls.delete(chunk.toolCallId)
      case "finish-step":
      case "reset-step":
        // The SDK may forget the parts here, and would then refuse their ends.
        return this.#ends.clear()
      case "start-step":
        this.stepHasCalls = false
        // Another model's stream follows one that has finished.
        if (this.#announced === "complete" || this.#announced === "interrupted") this.#announced = undefined
        return
      case "error":
        this.#announced = "failed"
        return
      case "abort":
        this.#announced ??= "stopped"
        return
      case "finish":
        // The provider's response has ended early. Older versions of the SDK lack this reason.
        this.#announced ??= (chunk.finishReason as string) === "interrupted" ? "interrupted" : "complete"
    }
  }

  #endParts(): UIMessageChunk[] {
    const ends = [...this.#ends.values()]
    this.#ends.clear()
    return ends
  }
}

/** The first message of a reply's stream. It decides which request writes the reply, and has the message that this adds to. */
export type Claim = { type: "start"; continues: UIMessage | null }

function isClaim(chunk: UIMessageChunk | undefined): chunk is Claim {
  return chunk?.type === "start" && "continues" in chunk
}

/** The application's id may follow a generated one. A reader that gets both at once needs no message under the first. */
function withLastId(chunks: UIMessageChunk[]): UIMessageChunk[] {
  const idOf = (chunk?: UIMessageChunk) => (chunk?.type === "start" ? chunk.messageId : undefined)
  const messageId = idOf(chunks.findLast(idOf))
  return messageId ? chunks.map((chunk) => (idOf(chunk) ? { ...chunk, messageId } : chunk)) : chunks
}

function joinDeltas(first: UIMessageChunk | undefined, second: UIMessageChunk): UIMessageChunk | undefined {
  if (second.type !== "text-delta" && second.type !== "reasoning-delta") return undefined
  if (first?.type !== second.type || first.id !== second.id) return undefined
  return { ...second, delta: first.delta + second.delta, providerMetadata: second.providerMetadata ?? first.providerMetadata }
}

/** A reply as far as it is stored, or `undefined` if it has expired or never began. Rejects if it is trimmed. */
export async function readReply<Message extends UIMessage = UIMessage>(
  weir: Weir,
  name: string,
  { signal }: { signal?: AbortSignal } = {},
): Promise<Reply<Message> | undefined> {
  const batch = await forPage(readStored<UIMessageChunk>(weir, name, signal))
  return batch && replyOf(name, batch)
}

/** Builds a reply from all messages of its stream. */
export async function replyOf<Message extends UIMessage>(name: string, batch: ReplyBatch): Promise<Reply<Message>> {
  const reply = new ReplyChunks()
  const chunks = reply.add(batch).filter(({ type }) => type !== "error")
  const stream = new ReadableStream<UIMessageChunk>({
    start(output) {
      chunks.forEach((chunk) => output.enqueue(chunk))
      output.close()
    },
  })
  const [first] = batch.messages
  const continues = isClaim(first) ? first.continues : null
  let message = (continues ?? { id: name, role: "assistant", parts: [] }) as Message
  let { state } = reply
  // The SDK reads nothing after a chunk that it refuses, and a page shows an error there.
  const onError = () => {
    if (batch.closed) state = "failed"
  }
  for await (message of readUIMessageStream<Message>({ message, stream, onError })) continue
  return { message, state }
}
