// An adapter for the AI SDK. Each reply is a stream of its `UIMessageChunk`s, which pages read directly from Weir.
export { INTERRUPTED, readReply, type Reply, type ReplyState } from "./reply.ts"
export { respond, resume, stop, type RespondOptions } from "./respond.ts"
export { WeirChatTransport, type WeirChatTransportOptions } from "./transport.ts"
