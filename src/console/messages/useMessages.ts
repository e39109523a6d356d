import { useLayoutEffect, useRef, useState } from "preact/hooks"
import { ApiError } from "../api/error"
import { parseOffset } from "../api/offset"
import type { StreamRef } from "../api/streams"
import { useVisible } from "../lib/useVisible"
import { wait } from "../lib/wait"
import { checkOffset, Reader } from "./read"
import { endOf, type Span } from "./rows"
import type { View } from "./view"

/** Bounds the rendering, however fast messages arrive. */
const UPDATE_INTERVAL_MS = 250
const RETRY_MS = 1000

interface Messages {
  span?: Span
  error?: ApiError
}

export function useMessages({ name, incarnation, contentType }: StreamRef, { as, offset, before }: View): Messages {
  const [state, setState] = useState<Messages>({})
  const shown = useRef<Span | null>(null)
  const live = !offset && !before
  // Browsers allow six connections to a host, which the long-polls of hidden tabs would use up.
  const suspended = !useVisible() && live

  useLayoutEffect(() => {
    if (suspended) return
    const controller = new AbortController()
    const { signal } = controller
    const reader = new Reader({ name, incarnation, contentType }, as, signal)
    const show = (span: Span) => {
      signal.throwIfAborted()
      shown.current = span
      setState({ span })
    }
    const load = async () => {
      await checkOffset({ name, incarnation, contentType }, offset || before, signal)
      if (offset) return show(await reader.from(offset === "-1" ? undefined : parseOffset(offset)))
      if (before) {
        const end = parseOffset(before)
        const paused = shown.current?.bytes.length && endOf(shown.current) === end ? shown.current : null
        return show(paused ?? (await reader.before(end)))
      }
      for (let last = { span: await reader.before(), closed: false }; ; last = await reader.follow(last.span)) {
        show(last.span)
        if (last.closed) return
        await wait(UPDATE_INTERVAL_MS, signal)
      }
    }
    const run = async () => {
      while (!signal.aborted) {
        const error = await load().catch(ApiError.from)
        if (!error || signal.aborted) return
        // A live view starts over after a trim, and the page reports a stream that was deleted or re-created.
        if (!live) setState({ error })
        else if (![404, 410, 412].includes(error.status)) setState(({ span }) => ({ span, error }))
        if (!live && !error.transient) return
        await wait(RETRY_MS, signal)
      }
    }
    void run()
    return () => controller.abort()
  }, [name, incarnation, contentType, as, offset, before, live, suspended])
  return state
}
