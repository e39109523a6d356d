// Stands for your web framework. Nothing here concerns Weir.
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { fileURLToPath } from "node:url"
import { serve } from "@hono/node-server"
import { buildSync } from "esbuild"
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"

/** Serves a React page at /chats/ID, in which the constant `NODES` is defined. Returns the app, for more routes. */
export function servePage(page: URL, nodes: string[]): Hono {
  const html = readFileSync(new URL("index.html", import.meta.url), "utf8")
  const style = readFileSync(new URL("style.css", import.meta.url), "utf8")
  const define = { NODES: JSON.stringify(nodes) }
  const bundle = buildSync({ entryPoints: [fileURLToPath(page)], bundle: true, minify: true, format: "esm", define, write: false })
  const script = bundle.outputFiles[0].text

  const app = new Hono()
  app.use(bodyLimit({ maxSize: 1 << 20 }))
  app.get("/", (c) => c.redirect(`/chats/${randomUUID()}`))
  app.get("/chats/:id", (c) => c.html(html))
  app.get("/style.css", (c) => c.body(style, 200, { "Content-Type": "text/css" }))
  app.get("/page.js", (c) => c.body(script, 200, { "Content-Type": "text/javascript" }))
  serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3000) }, ({ port }) => {
    console.log(`Chat on http://127.0.0.1:${port}`)
  })
  return app
}
