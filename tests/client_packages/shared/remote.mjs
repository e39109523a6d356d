// Drives either package, so that one set of cases tests both. A script's arguments are the command of a host: host.mjs or host.py.
//
// Each line to a host has an `id`, an `operation` and its `arguments`, and is answered by a line with that `id` and a `result` or an
// `error`. For each call of a handler, the host sends a line with a `step`, and the handler waits for the operation `finish`.
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { createInterface } from "node:readline"
import { eventually } from "../../kit/node/waiting.mjs"
import { nodes, token, withResolvers } from "../suite.mjs"

/** No timeout repeats a request, so a client meets only the faults of its test. */
const UNHURRIED = { nodes, token, timeoutMs: 100_000, retryForMs: 300_000 }

let lastId = 0

export class Host {
  #process
  #requests = new Map()
  #clients = new Map()

  constructor() {
    const [command, ...flags] = process.argv.slice(2)
    this.#process = spawn(command, flags, { stdio: ["pipe", "pipe", "inherit"] })
    // A host that a test has killed takes no more lines.
    this.#process.stdin.on("error", () => {})
    this.#process.on("exit", (code, signal) => signal === "SIGKILL" || assert.fail(`a host has ended: ${code ?? signal}`))
    process.on("exit", () => this.signal("SIGKILL"))
    createInterface(this.#process.stdout).on("line", (line) => this.#receive(JSON.parse(line)))
  }

  signal(name) {
    this.#process.kill(name)
  }

  send(operation, ...values) {
    const request = withResolvers()
    this.#requests.set(++lastId, request)
    this.#process.stdin.write(`${JSON.stringify({ id: lastId, operation, arguments: values })}\n`)
    return request.promise
  }

  async connect(options) {
    const client = new Client(this)
    this.#clients.set(client.id, client)
    await this.send("connect", client.id, { ...UNHURRIED, ...options })
    return client
  }

  #receive(line) {
    if ("client" in line) return void this.#clients.get(line.client).onStep(line)
    const { resolve, reject } = this.#requests.get(line.id)
    if (line.error) reject(Object.assign(new Error(), line.error))
    else resolve(line.result)
  }
}

/** A client in a host, with at most one worker. */
class Client {
  id = ++lastId
  /** The calls of its worker's handlers, each with its `kind`, its `message` and the fields of its delivery. */
  steps = []
  /** The calls of its worker's `onError`. */
  errors = []
  #host
  #handle = () => {}

  constructor(host) {
    this.#host = host
  }

  /** Takes TypeScript's names. A `fence` may also be `{ name, epochs }`, or `{ step }` for that of a delivery. */
  call(method, values = [], options = {}) {
    return this.#host.send("call", this.id, method, values, options)
  }

  /** Opens a writer, stores each message in a batch of its own, and then calls `end`. */
  write(name, messages, options, end = "release") {
    return this.#host.send("write", this.id, name, messages, options, end)
  }

  /** Calls `work` or `receiver`. The handler and all callbacks wait for `handle(step)`, and throw if that does. */
  start(method, name, pattern, options, handle = () => {}) {
    this.#handle = handle
    return this.#host.send("start", this.id, method, name, pattern, options)
  }

  /** Passes a webhook to the receiver, and returns the status. */
  receive(body, headers) {
    return this.#host.send("receive", this.id, body, headers)
  }

  stop() {
    return this.#host.send("stop", this.id)
  }

  isAborted({ step }) {
    return this.#host.send("isAborted", step)
  }

  async onStep(step) {
    if (step.kind === "error") return void this.errors.push(step)
    this.steps.push(step)
    try {
      await this.#handle(step)
      this.#host.send("finish", step.step, null)
    } catch (error) {
      if (error instanceof assert.AssertionError) throw error
      this.#host.send("finish", step.step, error.message)
    }
  }
}

/** A request of the test itself, with a path below `/v1/stream`. It is repeated while a busy cluster elects its leaders. */
export async function request(method, path, body, headers) {
  const isRaw = body === undefined || body instanceof Uint8Array
  const init = { method, body: isRaw ? body : JSON.stringify(body), headers: { authorization: `Bearer ${token}`, "content-type": "application/json", ...headers } }
  const response = await eventually(async () => {
    const response = await fetch(`${nodes[0]}/v1/stream/${path}`, init)
    assert.notEqual(response.status, 503)
    return response
  })
  const text = await response.text()
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`)
  return { status: response.status, headers: response.headers, offset: response.headers.get("stream-next-offset"), json: text && JSON.parse(text) }
}

export const stored = async (name) => (await request("GET", `${name}?offset=-1`)).json
