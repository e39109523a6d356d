// The user's chats by last activity, and the storage that they take.
import { json, user, weir } from "./connection.ts"
import { turnsOf, type ChatEvent } from "./events.ts"

type Page = { streams: { name: string }[]; next?: string }
type Usage = { bytes: number; max_bytes: number | null }

const list = document.querySelector("nav")!
const more = document.querySelector<HTMLButtonElement>("#more")!
const storage = document.querySelector("#storage")!
const titles = new Map<string, string>()

/** A chat's title is its first question. A response has at least one message, so `max_bytes=1` reads exactly one. */
async function link({ name }: { name: string }): Promise<HTMLElement> {
  if (!titles.has(name)) {
    const response = await weir(`/v1/stream/${name}?offset=-1&max_bytes=1`)
    const [first] = turnsOf(response.ok ? await json<ChatEvent[]>(response) : [])
    if (first) titles.set(name, first.question)
  }
  const href = `/chats/${name.split("/").pop()}`
  const ariaCurrent = href === location.pathname ? "page" : null
  return Object.assign(document.createElement("a"), { href, ariaCurrent, textContent: titles.get(name) ?? "Untitled" })
}

async function showChats(shown: { name: string }[] = [], after?: string): Promise<void> {
  const query = new URLSearchParams({ prefix: `users/${user}/chats/`, order: "updated", limit: "20" })
  if (after) query.set("after", after)
  const { streams, next } = await json<Page>(await weir(`/v1/streams?${query}`))
  const chats = [...shown, ...streams]
  list.replaceChildren(...(await Promise.all(chats.map(link))))
  more.hidden = !next
  more.onclick = () => showChats(chats, next)
}

async function showUsage(): Promise<void> {
  const { bytes, max_bytes } = await json<Usage>(await weir(`/v1/usage?prefix=users/${user}`))
  const size = (bytes: number) => (bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} kB` : `${Math.round(bytes / 1e6)} MB`)
  storage.textContent = max_bytes ? `${size(bytes)} of ${size(max_bytes)} used` : `${size(bytes)} used`
}

export function refreshSidebar(): void {
  Promise.all([showChats(), showUsage()]).catch(console.warn)
}
