import { DatabaseSync } from "node:sqlite"
import type { Delivery } from "weir-client"
import type { OrderEvent } from "./commands.ts"
import { projection } from "./settings.ts"

export const database = new DatabaseSync(`${projection}.db`, { timeout: 10_000 })
database.exec("CREATE TABLE IF NOT EXISTS orders (stream TEXT PRIMARY KEY, position TEXT, status TEXT, cents INTEGER)")

const update = database.prepare(`
  INSERT INTO orders VALUES (:stream, :offset, :status, :cents)
  ON CONFLICT DO UPDATE SET position = :offset, status = :status, cents = cents + :cents WHERE position < :offset`)

export function project(event: OrderEvent, { stream, offset }: Delivery): void {
  const change = event.type === "added" ? { status: "open", cents: event.cents } : { status: event.type, cents: 0 }
  update.run({ stream, offset, ...change })
}

const clear = database.prepare(`
  INSERT INTO orders VALUES (:stream, :offset, 'deleted', 0)
  ON CONFLICT DO UPDATE SET position = :offset, status = 'deleted', cents = 0 WHERE position <= :offset`)

export function onDelete({ stream, offset }: Delivery): void {
  clear.run({ stream, offset })
}
