import type { Weir } from "../weir.ts"

/** What the replies of one client have in common. */
class ClientState {
  hasRelayed = false
  /** The waits for the ends of replies, by incarnation and name. */
  readonly endings = new Map<string, Promise<void>>()
}

const states = new WeakMap<Weir, ClientState>()

export function stateOf(weir: Weir): ClientState {
  const state = states.get(weir) ?? new ClientState()
  states.set(weir, state)
  return state
}
