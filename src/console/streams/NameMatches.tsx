import { Play, SearchX, Square } from "lucide-preact"
import { useEffect, useState } from "preact/hooks"
import { ApiError } from "../api/error"
import { listAllLevels } from "../api/streams"
import { plural } from "../lib/format"
import { prefixAdvice } from "../lib/input"
import { retrying } from "../lib/retry"
import { Badge } from "../ui/Badge"
import { Empty } from "../ui/Empty"
import { ErrorNotice } from "../ui/ErrorNotice"
import { type ListPage, NameSearch } from "./nameSearch"
import { StreamTable } from "./StreamTable"

const list: ListPage = (query, signal) => retrying(() => listAllLevels(query, signal))

/** The streams whose names contain a text, with the search's progress. Another text needs another component. */
export function NameMatches({ text }: { text: string }) {
  const [search] = useState(() => new NameSearch(text, list))
  const [{ folder, part, matches, names, stage }, setProgress] = useState(search.progress)
  const [running, setRunning] = useState(true)
  const [error, setError] = useState<ApiError>()

  useEffect(() => {
    if (!running) return
    const controller = new AbortController()
    const { signal } = controller
    const run = async () => {
      while (search.progress.stage === "searching") {
        await search.step(signal)
        setProgress(search.progress)
      }
    }
    run()
      .catch((error: unknown) => signal.aborted || setError(ApiError.from(error)))
      .finally(() => signal.aborted || setRunning(false))
    return () => controller.abort()
  }, [search, running])

  const resume = () => {
    search.resume()
    setError(undefined)
    setRunning(true)
  }
  const where = folder && ` below ${folder}`
  if (stage === "ended" && matches.length === 0) {
    return (
      <Empty icon={SearchX} title="No streams match">
        {prefixAdvice(text) ?? `No name${where} contains “${part}”.`}
      </Empty>
    )
  }
  return (
    <>
      <div class="spread">
        <small class="name" role="status">
          {matches.length} {matches.length === 1 ? "match" : "matches"} for “{part}”{where}
          {stage === "full" && ", and more"} · searched {plural(names, "name")}
        </small>
        {(stage === "searching" || stage === "paused") && (
          <div class="row">
            {running ? <Badge tone="info">Searching</Badge> : <Badge tone="warning">More names remain</Badge>}
            <button class="button small" onClick={running ? () => setRunning(false) : resume}>
              {running ? <Square /> : <Play />}
              {running ? "Stop" : "Continue"}
            </button>
          </div>
        )}
      </div>
      <ErrorNotice error={error} />
      {matches.length > 0 && <StreamTable list={{ streams: matches, more: false }} folder={folder} />}
    </>
  )
}
