// The official transport of the AI SDK in a page that is reloaded while an answer is being written. Arguments: the server's
// base URL and the browser.
import assert from "node:assert/strict"
import { toDurableStreamResponse } from "@durable-streams/aisdk-transport"
import { openPage } from "./page.mjs"
import { done } from "./talk.mjs"

const [server, executable] = process.argv.slice(2)
const parts = Array.from({ length: 30 }, (_, n) => ({ type: "text-delta", id: "1", delta: `word${n} ` }))

// The answer stops after these parts until the reloaded page has read them, so the reload cannot miss it.
const EARLY_PARTS = 10
const caughtUp = Promise.withResolvers()

async function* answer() {
  yield* parts.slice(0, EARLY_PARTS)
  await caughtUp.promise
  yield* parts.slice(EARLY_PARTS)
}

// The application's own endpoints: one accepts questions, and one tells which answer is being written.
const writeUrl = `${server}/v1/stream/chats/1/answer`
const api = {
  "POST /chat": () => toDurableStreamResponse({ source: answer(), stream: { writeUrl } }),
  "GET /chat/1/stream": () => Response.json({ streamUrl: writeUrl }, { headers: { Location: writeUrl } }),
  // Not the application's: the test releases the rest of the answer here.
  "POST /caught-up": () => {
    caughtUp.resolve()
    return new Response()
  },
}

const page = await openPage(executable, api)

/** Asks or reconnects, and takes so many parts of the answer; all if there are fewer. */
const take = (how, most) =>
  page.run(
    async ([how, most, earlyParts]) => {
      const { createDurableChatTransport } = await import("/transport.js")
      const transport = createDurableChatTransport({ api: "/chat" })
      const message = { id: "1", role: "user", parts: [{ type: "text", text: "?" }] }
      const chunks = await (how === "ask"
        ? transport.sendMessages({ trigger: "submit-message", chatId: "1", messages: [message] })
        : transport.reconnectToStream({ chatId: "1" }))
      const taken = []
      for await (const chunk of chunks) {
        taken.push(chunk)
        if (taken.length === most) break
        if (taken.length === earlyParts) await fetch("/caught-up", { method: "POST" })
      }
      return taken
    },
    [how, most, EARLY_PARTS]
  )

assert.deepEqual(await take("ask", 5), parts.slice(0, 5))
done("an answer is read while it is written")
await page.reload()
assert.deepEqual(await take("reconnect", Infinity), parts)
done("it goes on after a reload")
await page.close()
process.exit(0)
