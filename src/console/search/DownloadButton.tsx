import { Download, X } from "lucide-preact"
import { useEffect, useState } from "preact/hooks"
import { ApiError } from "../api/error"
import type { Stream } from "../api/streams"
import { formatBytes } from "../lib/format"
import { formatOf } from "../messages/rows"
import { isSearch, type Selection } from "../messages/view"
import { ErrorNotice } from "../ui/ErrorNotice"
import { download } from "./download"

/** Downloads the selection from the whole stream, with its progress. Leaving the page cancels it. */
export function DownloadButton({ stream, selection }: { stream: Stream; selection: Selection }) {
  const [running, setRunning] = useState<AbortController>()
  const [progress, setProgress] = useState({ done: 0, total: 0 })
  const [error, setError] = useState<ApiError>()
  useEffect(() => () => running?.abort(), [running])

  const start = async () => {
    const controller = new AbortController()
    setRunning(controller)
    setProgress({ done: 0, total: stream.tail - stream.earliest })
    setError(undefined)
    try {
      await download(stream, selection, (done, total) => setProgress({ done, total }), controller.signal)
    } catch (error) {
      // Closing the browser's file dialog aborts too.
      if (!(error instanceof DOMException && error.name === "AbortError")) setError(ApiError.from(error))
    }
    setRunning(undefined)
  }
  const hasMatches = isSearch(selection) && formatOf(stream.contentType) !== "binary"
  return (
    <>
      <button class="button small" onClick={() => (running ? running.abort() : void start())}>
        {running ? <X /> : <Download />}
        {running ? "Cancel download" : hasMatches ? "Download matches" : "Download"}
      </button>
      {running && (
        <div class="full-width">
          <small>
            Downloading: {formatBytes(progress.done)} of {formatBytes(progress.total)}
          </small>
          <progress class="info" aria-label="Downloaded" max={progress.total || 1} value={progress.done} />
        </div>
      )}
      {error && (
        <div class="full-width">
          <ErrorNotice error={error}>Nothing was saved.</ErrorNotice>
        </div>
      )}
    </>
  )
}
