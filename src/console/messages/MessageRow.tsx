import { ChevronRight, GitFork, Scissors } from "lucide-preact"
import { useMemo, useState } from "preact/hooks"
import { formatOffset } from "../api/offset"
import { formatBytes } from "../lib/format"
import { CopyButton } from "../ui/CopyButton"
import { JsonText } from "./JsonText"
import { JsonTree } from "./JsonTree"
import { type Format, HEX_ROW_BYTES, type Span } from "./rows"

const PREVIEW_CHARACTERS = 180
const decoder = new TextDecoder()

export type RowAction = (kind: "fork" | "trim", position: number) => void

interface Props {
  row: Span
  format: Format
  onAction: RowAction
}

export function MessageRow(props: Props) {
  const { row, format } = props
  if (format === "json") return <JsonRow {...props} />
  return (
    <li class="line">
      <span class="offset">{row.start}</span>
      <span class={format}>{format === "text" ? decoder.decode(row.bytes).replace(/\r?\n$/, "") : hexDump(row)}</span>
    </li>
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

function JsonRow({ row: { start, bytes }, onAction }: Props) {
  const [open, setOpen] = useState(false)
  const source = useMemo(() => decoder.decode(bytes.subarray(0, -1)), [bytes])
  const preview = useMemo(() => <JsonText source={source} limit={PREVIEW_CHARACTERS} />, [source])
  return (
    <li>
      <button class="line fold" tabindex={-1} aria-expanded={open} onClick={() => setOpen(!open)}>
        <span class="offset">{start}</span>
        <ChevronRight />
        <span class="clipped">{preview}</span>
      </button>
      {open && (
        <div class="unfolded" ref={reveal}>
          <JsonTree source={source} />
          <div class="row">
            <CopyButton label="Copy message" text={source} />
            <CopyButton label="Copy offset" text={formatOffset(start)} />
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
    </li>
  )
}
