// Finds out how the installed `ai` behaves by trying it, as it does not export its version.
import { AbstractChat, asSchema, uiMessageChunkSchema } from "ai"
import type { ChatState, UIMessage, UIMessageChunk } from "ai"
import { warnOnce } from "../warn.ts"

const DOUBLES = 'this version of "ai" can show a resumed reply twice. Upgrade it to 6.0.304, 7.0.135 or later.'

let replaces: boolean | undefined

/** Whether a resumed reply replaces the page's copy of its message, instead of adding to it. Warns unless it always does. */
export async function replacesOnResume(): Promise<boolean> {
  if (replaces !== undefined) return replaces
  const chat = new TrialChat()
  const afterReload = await chat.countPartsAfterResume()
  const afterDisconnect = await chat.countPartsAfterResume()
  if (afterDisconnect > 1) warnOnce(DOUBLES)
  replaces = afterReload <= 1
  return replaces
}

export async function acceptsApprovalResponses(): Promise<boolean> {
  const result = await asSchema(uiMessageChunkSchema).validate?.({ type: "tool-approval-response", approvalId: "1", approved: true })
  return result?.success ?? false
}

/** Has a reply of one part. Each resume replays that, and then loses its connection. */
class TrialChat extends AbstractChat<UIMessage> {
  constructor() {
    const state: ChatState<UIMessage> = {
      status: "ready",
      error: undefined,
      messages: [{ id: "1", role: "assistant", parts: [{ type: "text", text: "" }] }],
      snapshot: (value) => value,
      pushMessage: (message) => void state.messages.push(message),
      popMessage: () => void state.messages.pop(),
      replaceMessage: (index, message) => void state.messages.splice(index, 1, message),
    }
    const transport = { resumeStreamIsReplay: true, sendMessages: replay, reconnectToStream: replay }
    const onData = () => {
      throw new TypeError("network error")
    }
    super({ state, transport, onData })
  }

  async countPartsAfterResume(): Promise<number> {
    await this.resumeStream()
    return this.lastMessage?.parts.length ?? 0
  }
}

async function replay(): Promise<ReadableStream<UIMessageChunk>> {
  return new ReadableStream({
    start(output) {
      output.enqueue({ type: "start", messageId: "1" })
      output.enqueue({ type: "text-start", id: "1" })
      output.enqueue({ type: "data-disconnect", data: null, transient: true })
      output.close()
    },
  })
}
