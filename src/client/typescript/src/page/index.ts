// The page's side of `weir.replies`. It talks only to the application's backend, where one URL stands for one reply.
import { FollowedReply, type AskOptions, type FollowOptions, type PageReply } from "./reply.ts"

export type { EndState } from "../replies/format.ts"
export { ReplyError, type AskOptions, type FollowOptions, type PageReply, type PageState } from "./reply.ts"

/** Posts a question to the URL of a new reply, and follows that reply. The question is never sent twice. */
export function ask<Event = unknown>(url: string | URL, options: AskOptions<Event>): PageReply {
  return new FollowedReply(url, options, { body: bodyOf(options?.body) })
}

/** Follows a reply from its first event, as after a reload or in another tab. */
export function follow<Event = unknown>(url: string | URL, options: FollowOptions<Event>): PageReply {
  return new FollowedReply(url, options)
}

function bodyOf(body: unknown): FormData | string | undefined {
  return body instanceof FormData ? body : JSON.stringify(body)
}
