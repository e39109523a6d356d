// The messages of a chat's stream, shared by the backend and the page.

export type Turn = { id: string; question: string; reply: string; done: boolean }

/** `turn` ties a reply to its question, as several replies may be written at once. */
export type TurnEvent = { type: "question" | "token" | "end"; turn: string; text: string }

export type ChatEvent = TurnEvent | { type: "snapshot"; turns: Turn[] }

/** Joins consecutive events into turns. Leaves out a turn that began before them, unless a snapshot has it. */
export function turnsOf(events: ChatEvent[]): Turn[] {
  const turns = new Map<string, Turn>()
  for (const event of events) {
    if (event.type === "snapshot") {
      for (const turn of event.turns) {
        // Deleted first, so that the turns take the snapshot's order.
        turns.delete(turn.id)
        turns.set(turn.id, { ...turn })
      }
    } else if (event.type === "question") {
      turns.set(event.turn, { id: event.turn, question: event.text, reply: "", done: false })
    } else {
      const turn = turns.get(event.turn)
      if (!turn) continue
      turn.reply += event.text
      turn.done = event.type === "end"
    }
  }
  return [...turns.values()]
}
