import { ChevronRight, GitFork, Scissors } from "lucide-preact"
import type { ComponentChildren } from "preact"
import { useMemo, useState } from "preact/hooks"
import { formatOffset } from "../api/offset"
import type { StreamRef } from "../api/streams"
import { formatBytes } from "../lib/format"
import { Highlighted } from "../search/Highlighted"
import { patternOf } from "../search/match"
import { CopyButton } from "../ui/CopyButton"
import { unescaped } from "./json"
import { JsonText } from "./JsonText"
import { JsonTree } from "./JsonTree"
import { type Format, HEX_ROW_BYTES, lineIn, type Span } from "./rows"
import type { RowAction } from "./view"

const PREVIEW_CHARACTERS = 180
const LINE_CHARACTERS = 2100
const decoder = new TextDecoder()

interface Props {
  stream: StreamRef
  row: Span
  format: Format
  /** The text that was searched for. */
  find?: string
  onAction: RowAction
  /** Shown at the end of the row. */
  children: ComponentChildren
}

export const MessageRow = (props: Props) => (props.format === "json" ? <JsonRow {...props} /> : <PlainRow {...props} />)

function PlainRow({ row, format, find, children }: Props) {
  // A line that a filter has matched may have any length.
  const text = useMemo(() => (format === "binary" ? hexDump(row) : lineIn(row)), [row, format])
  return (
    <div class="entry">
      <div class="line">
        <span class="offset">{row.start}</span>
        <span class={format === "binary" ? "hex" : "plain"}>
          <Highlighted text={text} find={find} limit={LINE_CHARACTERS} />
        </span>
      </div>
      {children}
    </div>
  )
}

function hexDump({ start, bytes }: Span): string {
  const cells = Array.from({ length: HEX_ROW_BYTES }, (_, column) => bytes[column - (start % HEX_ROW_BYTES)])
  const hex = cells.map((byte) => byte?.toString(16).padStart(2, "0") ?? "  ")
  const ascii = cells.map((byte = 32) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·"))
  return `${hex.slice(0, 8).join(" ")}  ${hex.slice(8).join(" ")}   ${ascii.join("")}`
}

function reveal(details: HTMLElement | null): void {
  details?.parentElement?.scrollIntoView({ block: "nearest" })
}

/** The message's beginning, or the surroundings of the match. */
function Preview({ source, find }: { source: string; find?: string }) {
  if (!find) return <JsonText source={source} limit={PREVIEW_CHARACTERS} />
  const text = (patternOf(find).test(source) ? source : unescaped(source)).replace(/[\r\n]/g, " ")
  return <Highlighted text={text} find={find} limit={PREVIEW_CHARACTERS} reach={PREVIEW_CHARACTERS / 3} />
}

function JsonRow({ stream, row: { start, bytes }, find, onAction, children }: Props) {
  const [open, setOpen] = useState(false)
  const source = useMemo(() => decoder.decode(bytes.subarray(0, -1)), [bytes])
  const preview = useMemo(() => <Preview source={source} find={find} />, [source, find])
  return (
    <>
      <div class="entry">
        <button class="line fold" tabindex={-1} aria-expanded={open} onClick={() => setOpen(!open)}>
          <span class="offset">{start}</span>
          <ChevronRight />
          <span class="clipped">{preview}</span>
        </button>
        {children}
      </div>
      {open && (
        <div class="unfolded" ref={reveal}>
          <JsonTree source={source} />
          <div class="row">
            <CopyButton label="Copy message" text={source} />
            <CopyButton label="Copy offset" text={formatOffset(stream, start)} />
            <button class="button small" onClick={() => onAction("fork", start + bytes.length)}>
              <GitFork />
              Fork after
            </button>
            <button class="button small" onClick={() => onAction("trim", start)}>
              <Scissors />
              Trim before
            </button>
            <small>{formatBytes(bytes.length - 1)}</small>
          </div>
        </div>
      )}
    </>
  )
}
