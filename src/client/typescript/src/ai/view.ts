// Sends a reply to the page as the SDK's own event stream.
import { UI_MESSAGE_STREAM_HEADERS, type UIMessageChunk } from "ai"
import { isTransient } from "../errors.ts"
import type { View } from "../replies/format.ts"
import { COMMENT } from "../replies/relay.ts"
import { FAILURE, ReplyChunks, type Rebuild, type ReplyBatch } from "./reply.ts"

const UNREACHABLE: UIMessageChunk = { type: "error", errorText: "The reply cannot be reached." }

export class ChunkView implements View<UIMessageChunk> {
  readonly headers = UI_MESSAGE_STREAM_HEADERS
  readonly opening = COMMENT
  readonly #reply: ReplyChunks
  /** A page leaves at an error, which may end a serverless function before it has saved the reply. */
  #fromError: UIMessageChunk[] = []

  constructor(rebuild?: Rebuild) {
    this.#reply = new ReplyChunks(rebuild)
  }

  get hasEnded(): boolean {
    return this.#reply.state !== "streaming"
  }

  isFinal({ type }: UIMessageChunk): boolean {
    return type === "finish" || type === "error"
  }

  events(batch: ReplyBatch): string {
    const chunks = this.#reply.add(batch)
    const errorIndex = batch.closed ? chunks.findIndex(({ type }) => type === "error") : -1
    if (errorIndex >= 0) this.#fromError = chunks.splice(errorIndex)
    if (this.#reply.state === "stopped") chunks.splice(chunks.at(-1)?.type === "abort" ? -1 : chunks.length, 0, ...this.#emptyStep())
    return encode(chunks)
  }

  closing(error?: unknown): string {
    const failure = isTransient(error) ? UNREACHABLE : FAILURE
    const last = error === undefined ? this.#fromError : this.#reply.add({ messages: [failure], closed: false, abandoned: false })
    return `${encode(last)}data: [DONE]\n\n`
  }

  /**
   * `useChat` ignores `abort`, and its rules for `sendAutomaticallyWhen` would continue a stopped reply whose last step has a tool's
   * result or an approval. An empty step prevents that in all versions of the SDK. The page sees it only with the next change.
   */
  #emptyStep(): UIMessageChunk[] {
    const { stepHasCalls, messageId } = this.#reply
    return stepHasCalls ? [{ type: "start-step" }, { type: "start", messageId }] : []
  }
}

function encode(chunks: UIMessageChunk[]): string {
  let text = ""
  for (const chunk of chunks) text += `data: ${JSON.stringify(chunk)}\n\n`
  return text
}
