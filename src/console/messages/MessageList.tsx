import { useLayoutEffect, useMemo, useRef } from "preact/hooks"
import { MessageRow, type RowAction } from "./MessageRow"
import { endOf, type Format, rowsOf, type Span } from "./rows"

const SCROLL_SLACK_PX = 40

interface Props {
  span: Span
  format: Format
  /** Which end of new rows is scrolled into view. */
  edge: "top" | "bottom"
  /** Called when the viewer scrolls up or selects a row, which new rows would disturb. */
  onInspect: () => void
  onAction: RowAction
}

/** The rows, as one tab stop. The arrow keys move between JSON messages. */
export function MessageList({ span, format, edge, onInspect, onAction }: Props) {
  const list = useRef<HTMLOListElement>(null)
  const restingTop = useRef(0)
  const rows = useMemo(() => rowsOf(span, format), [span, format])
  const end = endOf(span)
  useLayoutEffect(() => {
    if (!list.current) return
    list.current.style.setProperty("--offset-width", `${String(end).length}ch`)
    list.current.scrollTop = edge === "top" ? 0 : list.current.scrollHeight
    restingTop.current = list.current.scrollTop
  }, [span.start, end, edge])

  const scrolled = ({ scrollTop, scrollHeight, clientHeight }: HTMLElement) => {
    if (scrollTop < Math.min(restingTop.current, scrollHeight - clientHeight) - SCROLL_SLACK_PX) onInspect()
  }
  const moveFocus = (event: KeyboardEvent) => {
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key]
    const folds = [...(list.current?.querySelectorAll<HTMLElement>(".fold") ?? [])]
    if (!step || folds.length === 0) return
    event.preventDefault()
    onInspect()
    const index = folds.indexOf(event.target as HTMLElement)
    const next = index < 0 ? folds.at(edge === "top" ? 0 : -1) : folds[index + step]
    next?.focus()
  }
  return (
    <ol
      ref={list}
      class="messages"
      aria-label="Messages"
      tabindex={0}
      onScroll={(event) => scrolled(event.currentTarget)}
      onPointerDown={onInspect}
      onKeyDown={moveFocus}
    >
      {rows.map((row) => (
        <MessageRow key={row.start} row={row} format={format} onAction={onAction} />
      ))}
    </ol>
  )
}
