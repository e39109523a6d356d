// An adapter for the AI SDK. Each reply is a stream of its `UIMessageChunk`s, which pages read from Weir or through the backend.
export type { ReplyState } from "../replies/format.ts"
export { INTERRUPTED, readReply, type Reply } from "./reply.ts"
export type { ReplyMode, RespondOptions, ResumeOptions, StopOptions } from "./options.ts"
export { respond, resume, stop } from "./respond.ts"
export { WeirChatTransport, type WeirChatTransportOptions } from "./transport.ts"
