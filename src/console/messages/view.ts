// The state of the message viewer, as it is in the URL.
import { formatOffset } from "../api/offset"
import type { Stream, StreamRef } from "../api/streams"
import { href } from "../lib/route"
import type { Part } from "../text/join"
import { type Format, formatOf, type Span } from "./rows"

/** Where the view begins or ends. With neither, it follows the tail, and a search starts at the beginning. */
export type Anchor = { offset?: string; before?: string }

export type Selection = {
  /** `text` joins the messages. */
  as?: string
  /** The path of the field to join. */
  field?: string
  find?: string
  /** The filter's conditions. */
  where?: string
}

export type View = Anchor & Selection

export type Item = Span | Part

export type RowAction = (kind: "fork" | "trim", position: number) => void

export interface ViewerProps {
  stream: Stream
  view: View
  /** For a fork: its source, and the position up to which it has inherited. */
  fork?: { source: string; position: number }
  onAction: RowAction
}

export const isRow = (item: Item): item is Span => "bytes" in item

export const isSearch = ({ find, where }: Selection): boolean => !!(find || where)

/** A position becomes a whole offset, so that a saved link is refused by a later stream of the same name. */
export function viewHref(stream: StreamRef, { as, field, find, where }: Selection, anchor: Anchor = {}): string {
  const [offset, before] = [anchor.offset, anchor.before].map((text) =>
    /^\d{1,15}$/.test(text ?? "") ? formatOffset(stream, Number(text)) : text,
  )
  return href("stream", { name: stream.name, as, field, find, where, offset, before })
}

/** Joining and filtering need whole lines, where the plain view cuts long ones. */
export function formatFor({ contentType }: StreamRef, { as, where }: Selection): Format {
  const format = formatOf(contentType)
  return format === "text" && (as === "text" || where) ? "lines" : format
}

/** The view that a URL's parameters describe, without what does not apply to the stream. */
export function viewOf(stream: Stream, { as, field, find, where, offset, before }: View): View {
  const anchor = { offset: offset === "snapshot" ? String(stream.snapshot ?? -1) : offset, before }
  if (formatOf(stream.contentType) === "binary") return { ...anchor, find }
  return { ...anchor, find, where, ...(as === "text" && { as, field }) }
}
