// What the reader of a format returns. It points to values of the message instead of copying them, so that
// `remainder.ts` can find all that it has not accounted for.
import type { Json } from "../messages/json"

/** `unknown` is a message that no reader knows, and `rest` is what a reader has left of one. */
export type Kind = "text" | "reasoning" | "tool" | "result" | "error" | "stop" | "unknown" | "rest"

/** How a piece is joined to others. */
export interface Joining {
  kind: Kind
  /** Pieces with the same id are joined, also across others. Those without one are joined to their neighbours. */
  id?: string
  /** Whether it may repeat the pieces with its id. It is left out only if it does. */
  repeats?: boolean
  ownLine?: boolean
}

export interface Shown extends Joining {
  text?: Json
  /** A role, a tool's name or a message's type. */
  name?: Json
}

/** Ends the part with this id and those with ids below it, such as `a/0` for `a`. Ids are often used again. */
export interface End {
  end: string
}

export type Reading = Shown | End | { envelope: Json } | { omitted: Json }

export type Reader = (message: Json) => Reading[]

/** The id of the pieces that have none. */
export const NO_ID = "none"
export const ALL_IDS = ""
/** The id of the pieces of one whole message. */
export const WHOLE = "whole"

const ORDINARY_STOPS = /^(stop|stop_sequence|end_turn|tool[-_]calls|tool_use|function_call)$/i

/** Marks an object of a known format, whose metadata is left out. So are the `fields`, which the reader understands. */
export const envelope = (object: Json, ...fields: string[]): Reading[] => [
  { envelope: object },
  ...fields.map((field) => ({ omitted: object.at(field) })),
]

/** Leaves a value out if it is one of those that say nothing new. */
export const omitIf = (value: Json, ...expected: string[]): Reading[] =>
  expected.includes(value.text) ? [{ omitted: value }] : []

/** A part that is joined to no other. */
export const whole = (kind: Kind, text?: Json, name?: Json): Reading[] => [
  { end: WHOLE },
  { kind, text, name, id: WHOLE },
  { end: WHOLE },
]

/** Why a reply ended, unless it was complete. */
export function stopReason(reason: Json): Reading[] {
  if (!reason.text) return []
  return ORDINARY_STOPS.test(reason.text) ? [{ omitted: reason }] : whole("stop", undefined, reason)
}

/** Providers put an `error` into messages of any type. */
export function errorIn(object: Json): Reading[] {
  const error = object.at("error")
  if (error.isEmpty || error.source === "false") return []
  const message = error.at("message")
  return message.string ? whole("error", message, error.first("type", "code")) : whole("error", error)
}
