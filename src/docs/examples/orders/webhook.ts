// The projection for a host that runs only during requests. Weir calls it when there is work.
import { serve } from "@hono/node-server"
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { onDelete, project } from "./projection.ts"
import { leaseMs, projection, weir } from "./settings.ts"

const port = Number(process.env.PORT ?? 3001)
const url = `http://127.0.0.1:${port}/`

const receive = await weir.receiver(projection, "orders/*", project, { url, onDelete, leaseMs })
const app = new Hono().post("/", bodyLimit({ maxSize: 1 << 20 }), (c) => receive(c.req.raw))

serve({ fetch: app.fetch, hostname: "127.0.0.1", port }, () => console.log(`Webhooks on ${url}`))
