/** Runs an `HttpAgent` of AG-UI. After a lost connection, it reconnects to the same run, which starts no second agent. */
export async function runToEnd(agent, parameters = {}, subscriber = {}, silenceMs = 45_000) {
  const runId = parameters.runId ?? crypto.randomUUID()
  const { messages, state } = structuredClone({ messages: agent.messages, state: agent.state })
  const ownFetch = agent.fetch
  let { forwardedProps } = parameters
  let hasEnded = false
  let failures = 0
  let connectedAt
  let received = 0
  let mostReceived = 0
  const onEvent = (details) => {
    connectedAt ??= Date.now()
    received++
    hasEnded ||= ["RUN_FINISHED", "RUN_ERROR"].includes(details.event.type)
    return subscriber.onEvent?.(details)
  }
  for (;;) {
    const watch = watchSilence(ownFetch, silenceMs)
    agent.fetch = watch.fetch
    const error = await agent.runAgent({ ...parameters, runId, forwardedProps }, { ...subscriber, onEvent }).then(() => undefined, (error) => error)
    agent.fetch = ownFetch
    watch.end()
    if (hasEnded) return
    // A proxy sends 502 and 504 also if the backend has got the question. Any other status refuses it.
    if (!forwardedProps?.reconnect && error?.status && ![502, 504].includes(error.status)) throw error
    forwardedProps = { ...forwardedProps, reconnect: true }
    // A run that the client refuses brings the same events each time, and fails at once. Any other connection is a success.
    const hasLasted = connectedAt && Date.now() - connectedAt > 5000
    if (hasLasted || received > mostReceived) failures = 0
    mostReceived = Math.max(mostReceived, received)
    connectedAt = undefined
    received = 0
    if (++failures === 10) throw error ?? new Error("The backend cannot be reached.")
    await new Promise((resolve) => setTimeout(resolve, 1000))
    // The run comes from its beginning, with all of its messages and of its changes to the state.
    agent.setMessages(messages)
    agent.setState(state)
  }
}

/** The backend sends comments while the agent is silent, so a longer silence means that the connection is dead. */
function watchSilence(fetch, silenceMs) {
  const silence = new AbortController()
  let timer
  function restart() {
    clearTimeout(timer)
    timer = setTimeout(() => silence.abort(new Error("The connection is silent.")), silenceMs)
  }
  function transform(chunk, controller) {
    restart()
    controller.enqueue(chunk)
  }
  async function watchedFetch(url, init) {
    restart()
    const response = await fetch(url, { ...init, signal: AbortSignal.any([init.signal, silence.signal]) })
    return new Response(response.body?.pipeThrough(new TransformStream({ transform })), response)
  }
  return { fetch: watchedFetch, end: () => clearTimeout(timer) }
}
