// Serves the channels of Redis as SSE, for replies.py.
// Usage: [TOKEN=...] node gateway.mjs REDIS_URL PORT [CERTIFICATE KEY]
import { readFileSync } from "node:fs"
import http from "node:http"
import https from "node:https"
import { createClient } from "redis"

const [url, port, cert, key] = process.argv.slice(2)
const token = process.env.TOKEN
const redis = await createClient({ url, password: token }).connect()

async function follow(request, response) {
  if (token && request.headers.authorization !== `Bearer ${token}`) {
    response.writeHead(401).end()
    return
  }
  const name = /r\d+/.exec(request.url)[0]
  await redis.subscribe(name, (text) => (text === "end" ? response.end() : response.write(`data:${text}\n\n`)))
  response.writeHead(200, { "content-type": "text/event-stream" }).flushHeaders()
}

const server = cert ? https.createServer({ cert: readFileSync(cert), key: readFileSync(key) }) : http.createServer()
server.on("request", follow).listen(Number(port), "127.0.0.1")
