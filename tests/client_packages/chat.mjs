// A page and a backend for the tests of the AI adapter.
import { AbstractChat, createUIMessageStreamResponse, DefaultChatTransport } from "ai"
import { Weir } from "weir-client"
import { respond, resume, stop, WeirChatTransport } from "weir-client/ai"
import { newName, nodes, weir } from "./support.mjs"

export const textOf = (message) => message?.parts.map((part) => part.text ?? "").join("") ?? ""
export const asJson = (value) => JSON.parse(JSON.stringify(value))

/** What `useChat` holds. */
export class Page extends AbstractChat {
  constructor(transport, messages = [], options = {}) {
    const state = {
      status: "ready",
      messages,
      snapshot: (value) => structuredClone(value),
      pushMessage: (message) => (state.messages = [...state.messages, structuredClone(message)]),
      replaceMessage: (index, message) => (state.messages = state.messages.with(index, structuredClone(message))),
    }
    super({ transport, state, ...options })
  }

  get reply() {
    return this.lastMessage?.role === "assistant" ? textOf(this.lastMessage) : ""
  }
}

/** A stream that the test writes. Like a provider's response, it fails with the reason of its signal. */
export function script(...first) {
  let output
  const stream = new ReadableStream({ start: (controller) => void (output = controller) })
  const write = (...chunks) => chunks.forEach((chunk) => output.enqueue(structuredClone(chunk)))
  write(...first)
  return {
    write,
    open(signal) {
      signal?.addEventListener("abort", () => output.error(signal.reason))
      return stream
    },
    end(...last) {
      write(...last)
      output.close()
    },
  }
}

/** The three routes. Each reply has a new name. */
function weirRoutes({ client = weir, generate, resumeOptions, ...options }) {
  let name
  return {
    POST(messages) {
      name = newName()
      return respond(client, { name, messages, writerTimeoutSeconds: 600, generate: (signal) => generate(signal, messages), ...options })
    },
    GET: () => resume(client, name, { mode: options.mode, ...resumeOptions }),
    DELETE: () => stop(client, name),
  }
}

/** The same with the SDK alone. As with `resumable-stream`, a reply can be resumed until it ends. */
function sdkRoutes({ generate }) {
  let model
  let active
  function copy() {
    const copies = active.tee()
    active = copies[0]
    return copies[1]
  }
  return {
    async POST(messages) {
      model = new AbortController()
      active = await generate(model.signal, messages)
      copy().pipeTo(new WritableStream({ close: () => void (active = undefined) }))
      return this.GET()
    },
    GET: () => (active ? createUIMessageStreamResponse({ stream: copy() }) : new Response(null, { status: 204 })),
    DELETE() {
      model.abort()
      return new Response(null, { status: 204 })
    },
  }
}

/** The body of a `fetch` fails when its signal aborts, and the server sees a disconnect. */
function overNetwork(response, signal) {
  if (!response.body) return response
  const reader = response.body.getReader()
  const cancel = () => void reader.cancel().catch(() => {})
  signal?.addEventListener("abort", cancel)
  async function pull(output) {
    const { done, value } = await reader.read()
    if (signal?.aborted) output.error(signal.reason)
    else if (done) output.close()
    else output.enqueue(value)
  }
  return new Response(new ReadableStream({ pull, cancel }), response)
}

/** `mode` is `relay`, `direct`, or `sdk` for one without Weir. `intercept` may respond in place of a route. */
export function application({ intercept, pageClient = new Weir({ nodes }), ...options }) {
  const routes = options.mode === "sdk" ? sdkRoutes(options) : weirRoutes(options)
  async function fetch(_, init) {
    const response = intercept?.(init) ?? routes[init.method](init.body && JSON.parse(init.body).messages)
    return overNetwork(await response, init.signal)
  }
  function open(messages, chatOptions) {
    const isDirect = options.mode === "direct"
    const transport = isDirect ? new WeirChatTransport({ weir: pageClient, fetch }) : new DefaultChatTransport({ fetch })
    const page = new Page(transport, structuredClone(messages), chatOptions)
    // Only a stock page has to repeat the headers of its request.
    page.stopReply = (headers) => (isDirect ? transport.stop(page.id) : Promise.all([page.stop(), fetch("", { method: "DELETE", headers })]))
    return page
  }
  return { open }
}
