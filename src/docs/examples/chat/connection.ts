// How the page reaches Weir: with the user's JWT, a timeout, and retries on the next node.

type Session = { user: string; jwt?: string; nodes: string[] }

const TIMEOUT_MS = 5000
const status = document.querySelector("output")!

export const pause = () => new Promise((resolve) => setTimeout(resolve, 500))

/** Sends a request to the backend. */
export async function post(path: string, body?: string): Promise<Response> {
  const response = await fetch(path, { method: "POST", body })
  if (!response.ok) throw new Error(await response.text())
  return response
}

let session: Session = await (await post("/session")).json()
let node = 0

export const { user } = session

/** A `fetch` that fails after 5 s without a byte. Live reads ask for heartbeats to stay within that. */
async function watchedFetch(url: string, request: RequestInit): Promise<Response> {
  const watchdog = new AbortController()
  let timer: number | undefined
  function restart(): void {
    clearTimeout(timer)
    timer = window.setTimeout(() => watchdog.abort(new Error("Weir is silent")), TIMEOUT_MS)
  }
  restart()
  const signal = request.signal ? AbortSignal.any([request.signal, watchdog.signal]) : watchdog.signal
  const response = await fetch(url, { ...request, signal })
  if (response.status === 204) return response
  const watcher = new TransformStream({
    transform(chunk, output) {
      restart()
      output.enqueue(chunk)
    },
  })
  return new Response(response.body?.pipeThrough(watcher), response)
}

/** A `fetch` for paths on Weir. It retries until a node responds, each time with a new JWT. */
export const weir: typeof fetch = async (url, request) => {
  const { pathname, search } = new URL(String(url), location.href)
  for (let attempt = 1; ; attempt++) {
    const used = node
    try {
      if (attempt > 1) session = await (await post("/session")).json()
      // Another tab has switched the user.
      if (session.user !== user) location.assign("/")
      const headers: HeadersInit = session.jwt ? { Authorization: `Bearer ${session.jwt}` } : {}
      const response = await watchedFetch(session.nodes[used] + pathname + search, { ...request, headers })
      if ([401, 429, 502, 503, 504].includes(response.status)) throw new Error(await response.text())
      status.value = `Connected to ${new URL(session.nodes[used]).host}`
      return response
    } catch (error) {
      if (request?.signal?.aborted) throw error
      console.warn(error)
    }
    status.value = "Reconnecting…"
    node = (used + 1) % session.nodes.length
    await pause()
  }
}

export async function json<T>(response: Response): Promise<T> {
  if (!response.ok) throw new Error(await response.text())
  return response.json()
}
