// The service's API. Commands go to Weir, and queries to the projection's database.
import { serve } from "@hono/node-server"
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { WeirError } from "weir-client"
import { z } from "zod"
import { addItem, pay, Refusal } from "./commands.ts"
import { database } from "./projection.ts"
import { weir } from "./settings.ts"

// Ids become part of a stream's name, so the routes accept only harmless ones.
const ORDER = "/orders/:id{[\\w-]+}"
const Item = z.object({ item: z.string().min(1), cents: z.int32().nonnegative() })

const allOrders = database.prepare("SELECT stream, status, cents FROM orders WHERE status != 'deleted' ORDER BY stream")

const app = new Hono().use(bodyLimit({ maxSize: 10_000 }))

app.get("/orders", (c) => c.json(allOrders.all()))

app.post(`${ORDER}/items`, async (c) => {
  const { data } = Item.safeParse(await c.req.json().catch(() => undefined))
  if (!data) return c.text("Send an item and its price in cents.", 400)
  await addItem(c.req.param("id"), data.item, data.cents)
  return c.body(null, 204)
})

app.post(`${ORDER}/payment`, async (c) => {
  await pay(c.req.param("id"))
  return c.body(null, 204)
})

app.delete(ORDER, async (c) => {
  await weir.delete(`orders/${c.req.param("id")}`)
  return c.body(null, 204)
})

app.onError((error, c) => {
  if (error instanceof Refusal) return c.text(error.message, 409)
  if (error instanceof WeirError && error.type === "stream-not-found") return c.text("There is no such order.", 404)
  console.error(error)
  return c.text("The request has failed.", 500)
})

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3000) }, ({ port }) => {
  console.log(`Orders on http://127.0.0.1:${port}`)
})
