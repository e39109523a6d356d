// Writes what the viewer has selected to a file, without holding it in memory.
import { headStream, type Stream } from "../api/streams"
import { joinBytes, type Span } from "../messages/rows"
import { formatFor, isRow, isSearch, type Item, type Selection } from "../messages/view"
import { titleOf } from "../text/join"
import { Scan } from "./scan"
import { Selector } from "./select"

/** Above this, the download goes straight into a file where the browser can do that. */
const MAX_BLOB_BYTES = 100e6
/** A file has whole replies, where the screen cuts them. This only bounds the memory for one that never ends. */
const MAX_PART_CHARACTERS = 100e6
const LAG_PAUSE_MS = 250
/** The browser opens the URL some time after the click. */
const URL_LIFETIME_MS = 60_000
const EXTENSIONS = { json: "json", text: "txt", lines: "txt", binary: "bin" }

type Chunk = Uint8Array<ArrayBuffer>
type Report = (done: number, total: number) => void

declare global {
  interface Window {
    showSaveFilePicker?: (options: { suggestedName: string }) => Promise<FileSystemFileHandle>
  }
}

/** The stream up to its present tail. */
async function* spansOf(stream: Stream, report: Report, signal: AbortSignal): AsyncGenerator<Span> {
  const { earliest, tail } = await headStream(stream.name, signal)
  const scan = new Scan(stream, undefined, tail)
  for (let position = earliest; position < tail;) {
    report(position - earliest, tail - earliest)
    const { span, upToDate } = await scan.next(signal)
    yield span
    position = scan.position ?? position
    // This node's replica lags behind the tail that a quorum has confirmed.
    if (upToDate && position < tail) await new Promise((resolve) => setTimeout(resolve, LAG_PAUSE_MS))
  }
}

/** The file's content: joined text, a JSON array with a message on each line, or the stored bytes. */
async function* contentOf(stream: Stream, selection: Selection, spans: AsyncIterable<Span>): AsyncGenerator<Chunk> {
  const format = formatFor(stream, selection)
  if (format === "binary" || (format === "text" && !isSearch(selection))) {
    for await (const { bytes } of spans) yield bytes.slice()
    return
  }
  const encoder = new TextEncoder()
  const isArray = format === "json" && selection.as !== "text"
  let count = 0
  const print = (item: Item): Uint8Array[] => {
    if (!isRow(item)) return [encoder.encode(`${titleOf(item)}\n${item.text}\n\n`)]
    return isArray ? [encoder.encode(count++ ? ",\n" : "\n"), item.bytes.subarray(0, -1)] : [item.bytes]
  }
  const selector = new Selector(format === "text" ? "lines" : format, selection, MAX_PART_CHARACTERS)
  if (isArray) yield encoder.encode("[")
  for await (const span of spans) yield joinBytes(selector.add(span, false).flatMap(print))
  yield joinBytes(selector.unfinished(true).flatMap(print))
  if (isArray) yield encoder.encode("\n]\n")
}

/** Browsers move the blob of a response to the disk as it grows, unlike one that is built from arrays. */
async function blobOf(content: AsyncGenerator<Chunk>): Promise<Blob> {
  let failure: unknown
  const body = new ReadableStream<Chunk>({
    async pull(controller) {
      try {
        const { done, value } = await content.next()
        if (done) controller.close()
        else controller.enqueue(value)
      } catch (error) {
        // `blob` would replace the error with one that says nothing.
        failure = error
        controller.close()
      }
    },
  })
  const blob = await new Response(body, { headers: { "Content-Type": "application/octet-stream" } }).blob()
  if (failure) throw failure
  return blob
}

/** Saves all of the selection, or nothing. */
export async function download(stream: Stream, selection: Selection, report: Report, signal: AbortSignal) {
  const extension = selection.as === "text" ? "txt" : EXTENSIONS[formatFor(stream, selection)]
  const name = `${stream.name.replace(/[^\p{L}\p{N}._-]+/gu, "-").slice(-100)}.${extension}`
  const content = contentOf(stream, selection, spansOf(stream, report, signal))
  if (stream.tail - stream.earliest > MAX_BLOB_BYTES && window.showSaveFilePicker) {
    const file = await (await window.showSaveFilePicker({ suggestedName: name })).createWritable()
    try {
      for await (const chunk of content) await file.write(chunk)
    } catch (error) {
      await file.abort()
      throw error
    }
    return file.close()
  }
  const url = URL.createObjectURL(await blobOf(content))
  setTimeout(() => URL.revokeObjectURL(url), URL_LIFETIME_MS)
  signal.throwIfAborted()
  Object.assign(document.createElement("a"), { href: url, download: name }).click()
}
