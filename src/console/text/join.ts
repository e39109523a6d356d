// Joins deltas into the parts of replies, in bounded memory.
import { formatCount } from "../lib/format"
import { compact } from "../messages/json"
import type { Delta, Piece } from "./deltas"
import { ALL_IDS, type Kind, NO_ID } from "./reading"

/** A longer part continues in another one. */
const MAX_PART_CHARACTERS = 50_000
/** How many later parts may wait for one whose end never comes. */
const MAX_WAITING_PARTS = 100
const LEAD_CHARACTERS = 1000

const TITLES: Record<Kind, string> = {
  text: "Assistant",
  reasoning: "Reasoning",
  tool: "Tool call",
  result: "Tool result",
  error: "Error",
  stop: "Stopped",
  unknown: "Not interpreted",
  rest: "Other fields",
}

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

/** A part that may still grow. */
interface Open {
  part: Part
  /** Its last line, how often that came in a row, and the length of the text up to the line's end. */
  last?: { line: string; count: number; length: number }
}

export function titleOf({ kind, name }: Part): string {
  if (!name) return TITLES[kind]
  if (kind !== "text") return `${TITLES[kind]}: ${name}`
  return name.charAt(0).toUpperCase() + name.slice(1)
}

/** Whether a part has what no reader understood, as it was written. */
export const isRaw = ({ kind }: { kind: Kind }): boolean => kind === "unknown" || kind === "rest"

/** Whether a piece belongs to the open part with its id. */
function continues(part: Part, { id, kind, name }: Piece): boolean {
  if (part.kind !== kind) return false
  return part.name === name || (id !== undefined && !(part.name && name))
}

/** Arguments that were streamed come again as a value, with other white space. */
const isSame = ({ kind, text }: Part, other: string): boolean =>
  text === other || (kind === "tool" && compact(text) === compact(other))

export class Joiner {
  /** In the order of their beginnings. */
  private readonly waiting: Part[] = []
  private readonly open = new Map<string, Open>()

  constructor(private readonly maxPartCharacters = MAX_PART_CHARACTERS) {}

  /** Adds the deltas of the message between two positions. Returns the parts that are finished now. */
  add(deltas: Delta[], start: number, end: number): Part[] {
    for (const delta of deltas) {
      if ("end" in delta) this.close((id) => delta.end === ALL_IDS || `${id}/`.startsWith(`${delta.end}/`))
      else this.append(delta, start, end)
    }
    const overdue = new Set(this.waiting.slice(0, -MAX_WAITING_PARTS))
    this.close((_, part) => overdue.has(part))
    const open = new Set(Array.from(this.open.values(), ({ part }) => part))
    const firstOpen = this.waiting.findIndex((part) => open.has(part))
    return this.waiting.splice(0, firstOpen < 0 ? Infinity : firstOpen)
  }

  /** The parts that `add` has not returned yet, as they are now. */
  unfinished(): Part[] {
    return this.waiting.map((part) => ({ ...part }))
  }

  private append(piece: Piece, start: number, end: number): void {
    const { id = NO_ID, kind, name, repeats } = piece
    let { text } = piece
    let open = this.open.get(id)
    if (!open || !continues(open.part, piece)) {
      open = this.begin(id, { kind, text: "", start, end })
    } else if (repeats && text && open.part.text) {
      if (isSame(open.part, text)) text = ""
      else open = this.begin(id, { kind, name: open.part.name, text: "", start, end })
    } else if (open.part.text.length >= this.maxPartCharacters) {
      open = this.begin(id, { ...open.part, text: "", start, lead: open.part.text.slice(-LEAD_CHARACTERS) })
    }
    const { part, last } = open
    part.name ||= name
    part.end = end
    if (isRaw(part) && last?.line === text) {
      last.count++
      part.text = `${part.text.slice(0, last.length)} × ${formatCount(last.count)}`
      return
    }
    part.text += piece.ownLine && part.text && text ? `\n${text}` : text
    open.last = { line: text, count: 1, length: part.text.length }
  }

  private begin(id: string, part: Part): Open {
    // Other fields do not interrupt a reply, and stay next to it.
    if (part.kind !== "rest") this.close((id, { kind }) => id === NO_ID || kind === "rest")
    const open = { part }
    this.open.set(id, open)
    this.waiting.push(part)
    return open
  }

  private close(matches: (id: string, part: Part) => boolean): void {
    for (const [id, { part }] of this.open) if (matches(id, part)) this.open.delete(id)
  }
}
