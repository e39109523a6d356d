// The users of replies.py, who each ask for one reply after the other. At the end, it reports what arrived and when.
// Usage: node pages.mjs PLAN, where the plan is the JSON from reply_run.py.
//
// A page connects to the backends, and asks with a line of JSON. If it reads from the servers, the backend sends an empty
// line when the reply exists, and the page sends one when it follows the reply. Otherwise the backend sends the events.
import { once } from "node:events"
import { writeFileSync } from "node:fs"
import { connect } from "node:net"
import { setTimeout as sleep } from "node:timers/promises"

const plan = JSON.parse(process.argv[2])
const replies = []
// This is the system's monotonic clock, which all processes share.
const now = () => Number(process.hrtime.bigint()) / 1e9
const open = (port) => connect({ host: "127.0.0.1", port, noDelay: true }).setEncoding("latin1")

function record(socket, reply) {
  let partialLine = ""
  socket.on("data", (data) => {
    const arrived = now()
    const text = partialLine + data
    const end = text.lastIndexOf("\n") + 1
    partialLine = text.slice(end)
    // A relay joins the deltas that it reads together.
    for (const [, number, madeUs] of text.slice(0, end).matchAll(/@(\d+):(\d+);/g)) {
      reply.numbers.push(Number(number))
      reply.made.push(madeUs / 1e6)
      reply.arrived.push(arrived)
    }
  })
  return once(socket, "end")
}

async function follow(backend, port, reply) {
  await once(backend, "data")
  const server = open(port)
  server.write(`GET /v1/stream/${reply.name}?offset=-1&live=sse HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n`)
  server.once("data", (head) => {
    if (!head.startsWith("HTTP/1.1 200 ")) throw new Error(`cannot follow ${reply.name}: ${head}`)
    backend.write("\n")
  })
  await Promise.all([record(server, reply), once(backend, "end")])
}

async function ask(user, tokens) {
  const name = `r${String(replies.length).padStart(6, "0")}`
  const reply = { name, tokens, asked: now(), numbers: [], made: [], arrived: [], has_ended: false }
  replies.push(reply)
  const backend = open(plan.backend_port)
  backend.write(`${JSON.stringify({ backend: user % plan.backends.length, name, tokens })}\n`)
  const ports = plan.reader_ports
  await (ports.length > 0 ? follow(backend, ports[(user + 1) % ports.length], reply) : record(backend, reply))
  reply.has_ended = true
}

// The first and the last reply are cut, so that the load is steady at once, and ends on time.
async function chat(user) {
  let tokens = (plan.tokens * (user + 1)) / plan.users
  for (let left = plan.end - now(); left > 0; left = plan.end - now()) {
    await ask(user, Math.ceil(Math.min(tokens, left * plan.rate)))
    tokens = plan.tokens
  }
}

const chats = Array.from({ length: plan.users }, (_, user) => chat(user))
await Promise.race([Promise.all(chats), sleep((plan.end + plan.grace_s - now()) * 1000)])
writeFileSync(plan.report, JSON.stringify(replies))
process.exit()
