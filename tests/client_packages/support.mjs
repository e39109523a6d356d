import { Weir } from "weir-client"
import { nodes, token } from "./suite.mjs"

export * from "./suite.mjs"
export const weir = new Weir({ nodes, token })
export const stored = async (name) => (await weir.read(name)).messages

/** Lets the writers of a client share requests although it has a custom `fetch`, with which a test watches them or causes faults. */
export function sharing(client) {
  Object.assign(client.connection, { hasOneIdentity: true, watchWire: () => () => true })
  return client
}

/** Interrupts a client's replies. Their grace period has no option, and a busy machine needs longer to store their ends. */
export function drainUnhurried({ replies }) {
  const { setTimeout } = globalThis
  for (const draft of replies.drafts) {
    const interrupt = draft.interrupt.bind(draft)
    draft.interrupt = () => {
      globalThis.setTimeout = (callback, ms) => setTimeout(callback, 100 * ms)
      queueMicrotask(() => (globalThis.setTimeout = setTimeout))
      interrupt()
    }
  }
  return replies.drain({ timeoutMs: 0 })
}
