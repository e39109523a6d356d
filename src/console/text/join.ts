// Joins deltas into the parts of replies, in bounded memory.
import { ALL_IDS, type Delta, type Kind, NO_ID, type Piece } from "./deltas"

/** A longer part continues in another one. */
const MAX_PART_CHARACTERS = 50_000
/** How many later parts may wait for one whose end never comes. */
const MAX_WAITING_PARTS = 100
const LEAD_CHARACTERS = 1000

const TITLES = { text: "Assistant", reasoning: "Reasoning", tool: "Tool call", result: "Tool result", error: "Error" }

export interface Part {
  kind: Kind
  name?: string
  text: string
  /** The positions of its first message, and after its last. */
  start: number
  end: number
  /** The end of the part that it continues, so that a search finds what spans both. */
  lead?: string
}

export function titleOf({ kind, name }: Part): string {
  if (!name) return TITLES[kind]
  if (kind !== "text") return `${TITLES[kind]}: ${name}`
  return name.charAt(0).toUpperCase() + name.slice(1)
}

const hasContent = ({ kind, text }: Part): boolean => text !== "" || kind === "tool"

export class Joiner {
  /** In the order of their beginnings. */
  private readonly waiting: Part[] = []
  private readonly open = new Map<string, Part>()

  /** Adds the deltas of the message between two positions. Returns the parts that are finished now. */
  add(deltas: Delta[], start: number, end: number): Part[] {
    for (const delta of deltas) {
      if ("end" in delta) this.close((id) => delta.end === ALL_IDS || `${id}/`.startsWith(`${delta.end}/`))
      else if (delta.text || delta.name) this.append(delta, start, end)
    }
    const overdue = this.waiting.slice(0, -MAX_WAITING_PARTS)
    this.close((_, part) => overdue.includes(part))
    const open = [...this.open.values()]
    const firstOpen = this.waiting.findIndex((part) => open.includes(part))
    return this.waiting.splice(0, firstOpen < 0 ? Infinity : firstOpen).filter(hasContent)
  }

  /** The parts that `add` has not returned yet, as they are now. */
  unfinished(): Part[] {
    return this.waiting.filter(hasContent).map((part) => ({ ...part }))
  }

  private append({ id = NO_ID, kind, name, text, repeats }: Piece, start: number, end: number): void {
    let part = this.open.get(id)
    if (part?.kind !== kind || (id === NO_ID && part.name !== name)) {
      part = this.begin(id, { kind, text: "", start, end })
    } else if (repeats && part.text) {
      text = ""
    } else if (part.text.length >= MAX_PART_CHARACTERS) {
      part = this.begin(id, { ...part, text: "", start, lead: part.text.slice(-LEAD_CHARACTERS) })
    }
    part.name ||= name
    part.text += text
    part.end = end
  }

  private begin(id: string, part: Part): Part {
    this.open.delete(NO_ID)
    this.open.set(id, part)
    this.waiting.push(part)
    return part
  }

  private close(matches: (id: string, part: Part) => boolean): void {
    for (const [id, part] of this.open) if (matches(id, part)) this.open.delete(id)
  }
}
