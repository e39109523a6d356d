/* global WeirPage */
const turnsUrl = `${location.pathname}/turns`
const log = document.querySelector("[role=log]")
const notice = document.querySelector("[role=alert]")
const input = document.querySelector("input")
const shown = new Set()

function textOf(event) {
  if (event.type === "call") return `\n→ ${event.name} ${JSON.stringify(event.args)}\n`
  if (event.type === "result") return `← ${event.text}\n`
  return event.text
}

async function show(turn) {
  const view = document.querySelector("template").content.cloneNode(true)
  const [question, reply] = view.querySelectorAll("p")
  const state = view.querySelector("output")
  const stop = view.querySelector("button")
  log.append(view)
  // `append` adds a string as text, never as HTML.
  question.append(turn.question)
  reply.append(turn.events.map(textOf).join(""))
  state.value = turn.state ?? "waiting"
  if (turn.state) return

  const followed = WeirPage.follow(`${turnsUrl}/${turn.id}/reply`, {
    onEvent: (event) => reply.append(textOf(event)),
    onState: (next) => (state.value = next),
  })
  stop.onclick = () => followed.stop().catch(() => (notice.textContent = "The reply could not be stopped."))
  stop.hidden = false
  await followed.ended.catch(() => (notice.textContent = "The reply could not be loaded. Reload the page."))
  stop.hidden = true
}

/** Returns the response, or else shows `failure`. */
async function send(url, options, failure) {
  const response = await fetch(url, options).catch(() => undefined)
  if (response?.ok) return response
  notice.textContent = response?.status === 409 ? "Wait for the last reply, or stop it." : failure
}

async function showNewTurns() {
  const response = await send(turnsUrl, {}, "The session could not be loaded. Reload the page.")
  for (const turn of (await response?.json()) ?? []) {
    if (!shown.has(turn.id)) show(turn)
    shown.add(turn.id)
  }
}

document.querySelector("form").onsubmit = async (event) => {
  event.preventDefault()
  notice.textContent = ""
  const request = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ question: input.value }) }
  if (await send(turnsUrl, request, "The question could not be sent.")) input.value = ""
  // After a refusal, this shows the question that another tab has asked.
  await showNewTurns()
}

await showNewTurns()
