// One session beside a sidebar with the state of all sessions. The page has two live reads, however many sessions there are.
import { Fragment, useEffect, useState } from "react"
import { createRoot } from "react-dom/client"
import { ask, branch, turnsOf, weir, type Event } from "./session.ts"

interface Entry {
  session: string
  state: "waiting" | "answering" | "done" | "deleted"
  title?: string
}

const current = location.pathname.replace("/chats/", "sessions/")
const pageOf = (session: string) => session.replace("sessions/", "/chats/")

/** A stream's messages, or its last `tail` ones, and all that follow. */
function useStream<T>(name: string, tail?: number): T[] {
  const [messages, setMessages] = useState<T[]>([])
  useEffect(() => {
    const unmounted = new AbortController()
    async function follow(): Promise<void> {
      const options = { tail, waitForStream: true, onRestart: () => setMessages([]), signal: unmounted.signal }
      for await (const batch of weir.follow<T>(name, options)) setMessages((earlier) => [...earlier, ...batch.messages])
    }
    follow().catch((error) => unmounted.signal.aborted || alert(error))
    return () => unmounted.abort()
  }, [name, tail])
  return messages
}

function Sidebar() {
  const latest = new Map<string, Entry>()
  for (const entry of useStream<Entry>("sidebar", 1000)) latest.set(entry.session, { ...latest.get(entry.session), ...entry })
  const entries = [...latest.values()].filter(({ state }) => state !== "deleted").reverse()
  return (
    <aside>
      <nav aria-label="Sessions">
        {entries.map(({ session, state, title = "Untitled" }) => (
          <a key={session} href={pageOf(session)} aria-current={session === current ? "page" : undefined}>
            {state}: {title}
          </a>
        ))}
      </nav>
    </aside>
  )
}

function Session() {
  const turns = turnsOf(useStream<Event>(current))
  const openBranch = (end: number) => branch(current, end).then((name) => location.assign(pageOf(name)), alert)
  return (
    <main>
      <div role="log" aria-busy={turns.some(({ end }) => !end)}>
        {turns.map(({ question, answer, end }, index) => (
          <Fragment key={index}>
            <article className="user"><p>{question}</p></article>
            <article className="assistant">
              <p>{answer}</p>
              {end && <footer><button className="plain" onClick={() => openBranch(end)}>Branch from here</button></footer>}
            </article>
          </Fragment>
        ))}
      </div>
    </main>
  )
}

createRoot(document.querySelector("#app")!).render(
  <>
    <Sidebar />
    <header><h1>Agent sessions</h1><a className="plain" href="/">New session</a></header>
    <Session />
    <form id="ask" action={(form) => ask(current, String(form.get("question"))).catch(alert)}>
      <input name="question" aria-label="Question" required autoFocus />
      <button>Send</button>
    </form>
  </>,
)
