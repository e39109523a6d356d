import { useEffect, useState } from "preact/hooks"
import { ApiError } from "../api/error"
import { parseOffset } from "../api/offset"
import type { StreamRef } from "../api/streams"
import { wait } from "../lib/wait"
import { checkOffset } from "../messages/read"
import { MAX_ROWS } from "../messages/rows"
import { formatFor, isRow, type Item, type View } from "../messages/view"
import { Scan } from "./scan"
import { Selector } from "./select"

const MAX_MATCH_BYTES = 2 * 1024 * 1024
const FOLLOW_INTERVAL_MS = 500

export interface Matches {
  items: Item[]
  /** How far the stream has been read. */
  position?: number
  /** `full` means that a page of matches was found, and `ended` that a closed stream was read to its end. */
  stage: "searching" | "following" | "full" | "ended"
  /** Where the next page of matches begins. */
  next?: number
}

/** Collects one page of matches. */
class Search {
  matches: Matches = { items: [], stage: "searching" }
  private readonly scan
  private readonly selector
  private readonly found: Item[] = []
  private bytes = 0
  private uncheckedOffset?: string

  constructor(
    private readonly stream: StreamRef,
    view: View,
  ) {
    this.uncheckedOffset = view.offset
    this.scan = new Scan(stream, !view.offset || view.offset === "-1" ? undefined : parseOffset(view.offset))
    this.selector = new Selector(formatFor(stream, view), view)
  }

  async step(signal: AbortSignal): Promise<void> {
    await checkOffset(this.stream, this.uncheckedOffset, signal)
    this.uncheckedOffset = undefined
    const { span, upToDate, closed } = await this.scan.next(signal)
    for (const item of this.selector.add(span, upToDate)) {
      const isFull = this.found.length >= MAX_ROWS || this.bytes >= MAX_MATCH_BYTES
      // The parts of one message stay together, as a page can only begin at a message.
      if (isFull && item.start !== this.found.at(-1)?.start) {
        this.matches = { items: this.found, position: item.start, stage: "full", next: item.start }
        return
      }
      // A row would keep its whole page in memory.
      this.found.push(isRow(item) ? { ...item, bytes: item.bytes.slice() } : item)
      this.bytes += isRow(item) ? item.bytes.length : item.text.length
    }
    const stage = !upToDate ? "searching" : closed ? "ended" : "following"
    const items = [...this.found, ...this.selector.unfinished(upToDate)]
    this.matches = { items, position: this.scan.position, stage }
  }
}

interface Controls {
  running: boolean
  /** A stopped or failed search goes on from where it was. */
  setRunning: (running: boolean) => void
  error?: ApiError
}

/** Searches from the view's offset, and then follows the tail. Another view needs another component. */
export function useMatches(stream: StreamRef, view: View): Matches & Controls {
  const [search] = useState(() => {
    try {
      return new Search(stream, view)
    } catch (error) {
      return ApiError.from(error)
    }
  })
  const [matches, setMatches] = useState<Matches>({ items: [], stage: "searching" })
  const [running, setRunning] = useState(true)
  const [error, setError] = useState<ApiError>()

  useEffect(() => {
    if (!running || search instanceof ApiError) return
    const controller = new AbortController()
    const { signal } = controller
    const run = async () => {
      while (["searching", "following"].includes(search.matches.stage)) {
        await search.step(signal)
        setMatches(search.matches)
        if (search.matches.stage === "following") await wait(FOLLOW_INTERVAL_MS, signal)
      }
    }
    setError(undefined)
    run().catch((error: unknown) => {
      if (signal.aborted) return
      setError(ApiError.from(error))
      setRunning(false)
    })
    return () => controller.abort()
  }, [search, running])

  if (search instanceof ApiError) return { items: [], stage: "ended", running: false, setRunning, error: search }
  return { ...matches, running, setRunning, error }
}
