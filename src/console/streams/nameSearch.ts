// Finds streams by a part of their names. The server lists only by prefix, so this reads the names page by page.
import type { StreamEntry, StreamList } from "../api/streams"
import { parentOf } from "../lib/url"
import { patternOf } from "../search/match"

const MAX_MATCHES = 100
/** Typing starts a search, so it soon pauses. One that the viewer has continued reads more. */
const FIRST_NAMES = 50_000
const FURTHER_NAMES = 1_000_000

export type ListPage = (query: { prefix: string; after?: string }, signal: AbortSignal) => Promise<StreamList>

export interface Progress {
  /** The search is for `part`, in what follows `folder` in a name. */
  folder: string
  part: string
  matches: StreamEntry[]
  names: number
  stage: "searching" | "paused" | "full" | "ended"
}

export class NameSearch {
  progress: Progress
  private after?: string
  private limit = FIRST_NAMES

  /** Looks for the last segment of `text` below the rest or, if that is no folder, for all of it anywhere. */
  constructor(
    private readonly text: string,
    private readonly list: ListPage,
  ) {
    const folder = parentOf(text)
    this.progress = { folder, part: text.slice(folder.length).trim(), matches: [], names: 0, stage: "searching" }
  }

  /** Reads one page. If it fails or is aborted, it can be called again. */
  async step(signal: AbortSignal): Promise<void> {
    const { folder, part } = this.progress
    const { streams, more } = await this.list({ prefix: folder, after: this.after }, signal)
    signal.throwIfAborted()
    if (folder && this.after === undefined && streams.length === 0) {
      this.progress = { ...this.progress, folder: "", part: this.text.trim() }
      return
    }
    this.after = streams.at(-1)?.name
    const pattern = patternOf(part)
    const matches = [...this.progress.matches, ...streams.filter(({ name }) => pattern.test(name.slice(folder.length)))]
    const names = this.progress.names + streams.length
    const stage = matches.length > MAX_MATCHES ? "full" : !more ? "ended" : names >= this.limit ? "paused" : "searching"
    this.progress = { folder, part, matches: matches.slice(0, MAX_MATCHES), names, stage }
  }

  resume(): void {
    this.limit = this.progress.names + FURTHER_NAMES
    this.progress = { ...this.progress, stage: "searching" }
  }
}
