import { GitFork } from "lucide-preact"
import { useLayoutEffect, useRef } from "preact/hooks"
import { TextPart } from "../text/TextPart"
import { Badge } from "../ui/Badge"
import { StreamLink } from "../ui/StreamLink"
import { MessageRow } from "./MessageRow"
import { endOf } from "./rows"
import { formatFor, isRow, isSearch, type Item, viewHref, type ViewerProps } from "./view"

const SCROLL_SLACK_PX = 40

interface Props extends ViewerProps {
  items: Item[]
  /** Which end of new items is scrolled into view, if any. */
  edge?: "top" | "bottom"
  /** Called when the viewer scrolls up or selects an item, which new ones would disturb. */
  onInspect?: () => void
}

const after = (item: Item): number => (isRow(item) ? endOf(item) : item.end)

/** Rows or parts of text. The arrow keys move between JSON messages. */
export function MessageList({ items, edge, onInspect, ...viewer }: Props) {
  const { fork } = viewer
  const list = useRef<HTMLOListElement>(null)
  const restingTop = useRef(0)
  const start = items[0]?.start ?? 0
  const end = items.reduce((end, item) => Math.max(end, after(item)), 0)
  const hasInherited = fork && start < fork.position
  useLayoutEffect(() => {
    if (!list.current) return
    list.current.style.setProperty("--offset-width", `${String(end).length}ch`)
    if (edge) list.current.scrollTop = edge === "top" ? 0 : list.current.scrollHeight
    restingTop.current = list.current.scrollTop
  }, [start, end, edge, hasInherited])

  const scrolled = ({ scrollTop, scrollHeight, clientHeight }: HTMLElement) => {
    if (scrollTop < Math.min(restingTop.current, scrollHeight - clientHeight) - SCROLL_SLACK_PX) onInspect?.()
  }
  const moveFocus = (event: KeyboardEvent) => {
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key]
    const folds = [...(list.current?.querySelectorAll<HTMLElement>(".fold") ?? [])]
    if (!step || folds.length === 0) return
    event.preventDefault()
    onInspect?.()
    const index = folds.indexOf(event.target as HTMLElement)
    const next = index < 0 ? folds.at(edge === "bottom" ? -1 : 0) : folds[index + step]
    next?.focus()
  }
  // One message can begin several parts.
  let sibling = 0
  const keyOf = (item: Item, index: number) =>
    `${item.start}.${(sibling = items[index - 1]?.start === item.start ? sibling + 1 : 0)}`
  return (
    <>
      {hasInherited && (
        <small class="bar with-icon">
          <GitFork />
          <span>
            The messages before offset {fork.position} are inherited from <StreamLink name={fork.source} />
          </span>
        </small>
      )}
      <ol
        ref={list}
        class="messages"
        aria-label="Messages"
        tabindex={0}
        onScroll={(event) => scrolled(event.currentTarget)}
        onPointerDown={onInspect}
        onKeyDown={moveFocus}
      >
        {items.map((item, index) => (
          <Entry key={keyOf(item, index)} item={item} {...viewer} />
        ))}
      </ol>
    </>
  )
}

function Entry({ item, stream, view, fork, onAction }: ViewerProps & { item: Item }) {
  const { snapshot = -1 } = stream
  const inherited = fork && item.start < fork.position
  const anchor = { offset: String(item.start) }
  const notes = (
    <>
      {inherited && <Badge>{after(item) > fork.position ? "Partly inherited" : "Inherited"}</Badge>}
      {item.start <= snapshot && snapshot < after(item) && <Badge tone="info">Snapshot</Badge>}
      {isSearch(view) && <a href={viewHref(stream, { as: view.as, field: view.field }, anchor)}>In context</a>}
    </>
  )
  return (
    <li class={inherited ? "inherited" : undefined}>
      {isRow(item) ? (
        <MessageRow stream={stream} row={item} format={formatFor(stream, view)} find={view.find} onAction={onAction}>
          {notes}
        </MessageRow>
      ) : (
        <TextPart part={item} find={view.find}>
          <a class="muted" title="Show the raw messages" href={viewHref(stream, {}, anchor)}>
            offset {item.start}
          </a>
          {notes}
        </TextPart>
      )}
    </li>
  )
}
