// Each order is a stream of events. A command reads them, decides, and appends what has happened.
import { WeirError } from "weir-client"
import { weir } from "./settings.ts"

export type OrderEvent = { type: "added"; item: string; cents: number } | { type: "paid" }

/** A command that the order's state does not allow. */
export class Refusal extends Error {}

async function execute(id: string, decide: (history: OrderEvent[]) => OrderEvent): Promise<void> {
  for (;;) {
    const { messages, offset } = await weir.read<OrderEvent>(`orders/${id}`)
    try {
      await weir.append(`orders/${id}`, [decide(messages)], { expectedOffset: offset })
      return
    } catch (error) {
      const isOutdated = error instanceof WeirError && error.type === "offset-mismatch"
      if (!isOutdated) throw error
    }
  }
}

const isPaid = (history: OrderEvent[]) => history.some(({ type }) => type === "paid")

export async function addItem(id: string, item: string, cents: number): Promise<void> {
  await weir.create(`orders/${id}`)
  await execute(id, (history) => {
    if (isPaid(history)) throw new Refusal("The order is already paid.")
    return { type: "added", item, cents }
  })
}

export async function pay(id: string): Promise<void> {
  await execute(id, (history) => {
    if (history.length === 0) throw new Refusal("The order is empty.")
    if (isPaid(history)) throw new Refusal("The order is already paid.")
    return { type: "paid" }
  })
}
