/** Runs an `HttpAgent` of AG-UI. After a lost connection, it asks for the same run again, and so starts no second agent. */
export async function runToEnd(agent, parameters = {}, subscriber = {}) {
  const runId = parameters.runId ?? crypto.randomUUID()
  const { messages, state } = structuredClone({ messages: agent.messages, state: agent.state })
  let hasEnded = false
  const onEvent = (details) => {
    hasEnded ||= ["RUN_FINISHED", "RUN_ERROR"].includes(details.event.type)
    return subscriber.onEvent?.(details)
  }
  for (let attempt = 1; ; attempt++) {
    const error = await agent.runAgent({ ...parameters, runId }, { ...subscriber, onEvent }).then(() => undefined, (error) => error)
    if (hasEnded) return
    if (attempt === 10) throw error ?? new Error("The connection keeps breaking.")
    await new Promise((resolve) => setTimeout(resolve, 1000))
    // The run comes from its beginning, with all of its messages and of its changes to the state.
    agent.setMessages(messages)
    agent.setState(state)
  }
}
