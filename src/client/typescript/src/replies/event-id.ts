// The ids of a reply's events, which the backend makes and the page returns.

/** The name of the last event, and the end of its id. */
export const END = "end"
/** Stands for the incarnation in the ids of a reply without a stream. */
export const UNSTORED = "unstored"

/** What a page has, by the id of its last event. */
export interface EventId {
  incarnation: string
  /** Absent after the end. */
  number: number | undefined
}

export function parseEventId(id: string): EventId | undefined {
  const [, incarnation, number] = /^([!-~]+):(end|\d{1,15})$/.exec(id) ?? []
  return incarnation === undefined ? undefined : { incarnation, number: number === END ? undefined : Number(number) }
}
