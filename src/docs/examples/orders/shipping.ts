// Requests one shipment for each paid order.
import type { Delivery } from "weir-client"
import type { OrderEvent } from "./commands.ts"
import { leaseMs, weir } from "./settings.ts"

async function ship(event: OrderEvent, { stream, key }: Delivery): Promise<void> {
  if (event.type === "paid") await weir.append("shipments", [{ order: stream }], { key })
}

for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => weir.disconnect())

await weir.create("shipments")
await weir.work("shipping", "orders/*", ship, { leaseMs })
