// The user's chats by last activity, and the storage that they take.
import { useEffect, useState } from "react"
import type { Usage } from "weir-client"
import { chatId, textOf } from "../view.tsx"
import { chatsOf, type Message } from "./messages.ts"
import { user, weir } from "./session.ts"

const PAGE_SIZE = 20

interface Overview {
  chats: { id: string; title: string }[]
  hasMore: boolean
  usage?: Usage
}

const titles = new Map<string, string>()

/** A chat's title is its first question. A read has at least one message, so `maxBytes: 1` reads exactly one. */
async function titleOf(name: string): Promise<string> {
  if (!titles.has(name)) {
    const first = await weir.read<Message>(name, { maxBytes: 1 }).catch(console.warn)
    if (first?.messages[0]) titles.set(name, textOf(first.messages[0]))
  }
  return titles.get(name) ?? "Untitled"
}

async function load(limit: number, signal: AbortSignal): Promise<Overview> {
  const { streams, next } = await weir.list({ prefix: chatsOf(user), order: "updated", limit, signal })
  const chats = streams.map(async ({ name }) => ({ id: name.replace(chatsOf(user), ""), title: await titleOf(name) }))
  const usage = await weir.usage(`users/${user}`, { signal })
  return { chats: await Promise.all(chats), hasMore: next !== undefined && limit < 1000, usage }
}

const size = (bytes: number) => (bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} kB` : `${Math.round(bytes / 1e6)} MB`)

/** Lists are not live, so this loads again when `revision` changes, and when the window gets the focus. */
export function Sidebar({ revision }: { revision: number }) {
  const [limit, setLimit] = useState(PAGE_SIZE)
  const [{ chats, hasMore, usage }, setOverview] = useState<Overview>({ chats: [], hasMore: false })
  useEffect(() => {
    const outdated = new AbortController()
    const { signal } = outdated
    function refresh(): void {
      load(limit, signal).then(
        (overview) => signal.aborted || setOverview(overview),
        (error) => signal.aborted || console.warn(error),
      )
    }
    refresh()
    addEventListener("focus", refresh, { signal })
    return () => outdated.abort()
  }, [limit, revision])

  return (
    <aside>
      <nav aria-label="Chats">
        {chats.map(({ id, title }) => (
          <a key={id} href={`/chats/${id}`} aria-current={id === chatId ? "page" : undefined}>
            {title}
          </a>
        ))}
        <button className="plain" hidden={!hasMore} onClick={() => setLimit(limit + PAGE_SIZE)}>
          More chats
        </button>
      </nav>
      <span id="storage">{usage && `${size(usage.bytes)}${usage.max_bytes ? ` of ${size(usage.max_bytes)}` : ""} used`}</span>
      <form method="post" action="/login">
        <input name="user" aria-label="User" defaultValue={user} pattern="[\w\-]{1,40}" required />
        <button className="plain">Switch user</button>
      </form>
    </aside>
  )
}
