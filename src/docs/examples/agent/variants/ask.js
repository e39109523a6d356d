import { follow } from "../static/follow.js"

/** Posts a question, and passes each event of its reply to `onEvent`, once. Returns how the reply has ended. */
export async function ask(url, question, onEvent) {
  const response = await fetch(url, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ question }) })
  if (!response.ok) throw new Error(`The question was refused with status ${response.status}.`)
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
  let lastId = ""
  let rest = ""
  while (true) {
    const { done, value } = await reader.read().catch(() => ({ done: true }))
    if (done) return follow(url, onEvent, lastId)
    const blocks = (rest + value).split("\n\n")
    rest = blocks.pop()
    for (const block of blocks) {
      const [, id, isEnd, data] = block.match(/^id: (\S+)\n(event: end\n)?data: (.*)$/s) ?? []
      if (!data) continue
      if (isEnd) return JSON.parse(data).state
      lastId = id
      onEvent(JSON.parse(data))
    }
  }
}
