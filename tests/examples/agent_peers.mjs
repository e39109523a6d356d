// What surrounds the agent example in its test: a model, a proxy, and a record of its connections.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { createServer, request as forward } from "node:http"
import { join } from "node:path"
import { json } from "node:stream/consumers"
import { listen } from "../kit/node/ports.mjs"

/** A model with OpenAI's API, which says only what the test tells it to. `calls` has a handle for each request. */
export async function startPuppet() {
  const calls = []
  const server = createServer(async (request, response) => {
    const { messages, tools } = await json(request)
    const chunk = { id: `call-${calls.length}`, object: "chat.completion.chunk", created: 1, model: "test" }
    const send = (choice) => response.write(`data: ${JSON.stringify({ ...chunk, choices: [{ index: 0, ...choice }] })}\n\n`)
    let count = 0
    const call = {
      messages,
      tools,
      text: "",
      isAborted: false,
      /** Says the next number by default. Returns the text so far. */
      say(content = `${count++} `) {
        send({ delta: { content } })
        return (call.text += content)
      },
      finish(reason = "stop") {
        send({ delta: {}, finish_reason: reason })
        response.end("data: [DONE]\n\n")
      },
      /** Sends the arguments in two pieces, as a real model would. */
      callWait(id, seconds) {
        send({ delta: { tool_calls: [{ index: 0, id, type: "function", function: { name: "wait", arguments: `{"seconds":` } }] } })
        send({ delta: { tool_calls: [{ index: 0, function: { arguments: `${seconds}}` } }] } })
        call.finish("tool_calls")
      },
      fail: () => response.end(`data: {"error":{"message":"a secret of the model"}}\n\n`),
    }
    response.on("close", () => (call.isAborted = !response.writableEnded))
    response.writeHead(200, { "Content-Type": "text/event-stream" })
    send({ delta: { role: "assistant" } })
    calls.push(call)
  })
  const port = await listen(server)
  return { port, calls, variables: { MODEL_URL: `http://127.0.0.1:${port}`, MODEL: "test" } }
}

/** Sends each request to the next of `ports`, and answers 502 if that fails. It serves the scripts below `home`/agent itself. */
export async function startProxy(home, ports) {
  const open = new Set()
  const proxy = {
    ports,
    /** The requests that it has answered. */
    log: [],
    /** Drops the connections of the responses in progress. */
    cut: () => open.forEach((response) => response.destroy()),
  }
  let count = 0
  const server = createServer((request, response) => {
    const { method, url, headers } = request
    if (url.startsWith("/agent/")) return response.setHeader("Content-Type", "text/javascript").end(readFileSync(join(home, url)))
    const port = proxy.ports[count++ % proxy.ports.length]
    function respond(status, fields) {
      proxy.log.push({ method, url, port, status, lastEventId: headers["last-event-id"] })
      return response.writeHead(status, fields)
    }
    const upstream = forward({ host: "127.0.0.1", port, method, path: url, headers, agent: false }, (answer) => {
      answer.on("error", () => response.destroy())
      answer.pipe(respond(answer.statusCode, answer.headers))
      open.add(response)
    })
    upstream.on("error", () => (response.headersSent ? response.destroy() : respond(502).end()))
    response.on("close", () => {
      open.delete(response)
      upstream.destroy()
    })
    request.pipe(upstream)
  })
  proxy.origin = `http://127.0.0.1:${await listen(server)}`
  return proxy
}

// Python imports `sitecustomize` at its start. The hook refuses other hosts, so that a failing test contacts none.
const AUDIT = `
import pathlib, sys

def audit(event, arguments):
    if event in ("socket.connect", "socket.getaddrinfo"):
        host, port = arguments[1][:2] if event == "socket.connect" else arguments[:2]
        if event == "socket.connect" or host != "127.0.0.1":
            with pathlib.Path(__file__).with_name("contacted").open("a") as file:
                file.write(f"{host}:{port}\\n")
        if host != "127.0.0.1":
            raise OSError(f"the test refuses {host}")

sys.addaudithook(audit)
`

/** Records the connections of each Python that has `directory` in its `PYTHONPATH`. Returns a function that lists the addresses. */
export function recordConnections(directory) {
  mkdirSync(directory)
  writeFileSync(join(directory, "sitecustomize.py"), AUDIT)
  return () => new Set(readFileSync(join(directory, "contacted"), "utf8").trim().split("\n"))
}
