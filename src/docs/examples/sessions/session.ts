// What a user does with a session, and what its events add up to.
import { Weir } from "weir-client"

export type Event = { type: "question" | "text"; text: string } | { type: "start" | "end" }

export interface Turn {
  question: string
  answer: string
  /** The number of events up to the answer's end, once that has come. */
  end?: number
}

export const weir = new Weir({ nodes: NODES })

export async function ask(session: string, text: string): Promise<void> {
  // A plain `create` would refuse a branch, which exists with other options.
  if (!(await weir.head(session))) await weir.create(session)
  const { messages, offset } = await weir.read<Event>(session, { tail: 1 })
  if (messages.some(({ type }) => type !== "end")) throw new Error("The last answer has not ended.")
  await weir.append(session, [{ type: "question", text }], { expectedOffset: offset })
}

export async function branch(session: string, eventCount: number): Promise<string> {
  const name = `sessions/${crypto.randomUUID()}`
  await weir.create(name, { fork: { source: session, offset: "-1", subOffset: eventCount } })
  return name
}

export function turnsOf(events: Event[]): Turn[] {
  const turns: Turn[] = []
  for (const [index, event] of events.entries()) {
    if (event.type === "question") turns.push({ question: event.text, answer: "" })
    const turn = turns[turns.length - 1]
    if (event.type === "start") turn.answer = ""
    if (event.type === "text") turn.answer += event.text
    if (event.type === "end") turn.end = index + 1
  }
  return turns
}
