import { useLayoutEffect, useState } from "preact/hooks"
import type { StreamRef } from "../api/streams"
import { formatOf } from "../messages/rows"
import { isSearch, type View, viewHref } from "../messages/view"

/** Edits the URL's search, filter and field. It waits for Enter, as each search reads the stream. */
export function SearchForm({ stream, view }: { stream: StreamRef; view: View }) {
  const { find = "", where = "", field = "" } = view
  const [typed, setTyped] = useState({ find, where, field })
  useLayoutEffect(() => setTyped({ find, where, field }), [find, where, field])
  const submit = (event: Event) => {
    event.preventDefault()
    const selection = { as: view.as, find: typed.find, where: typed.where.trim(), field: typed.field.trim() }
    location.assign(viewHref(stream, selection, isSearch(view) || isSearch(selection) ? {} : view))
  }
  const input = (name: keyof typeof typed, label: string, placeholder: string) => (
    <input
      class="small"
      aria-label={label}
      placeholder={placeholder}
      spellcheck={false}
      autocapitalize="off"
      value={typed[name]}
      onInput={(event) => setTyped({ ...typed, [name]: event.currentTarget.value })}
    />
  )
  return (
    <form class="bar row" role="search" onSubmit={submit}>
      {input("find", "Search the stream", "Search")}
      {formatOf(stream.contentType) !== "binary" && input("where", "Filter", "Filter: type=error")}
      {view.as === "text" && input("field", "Field with the text", "Field: data.text")}
      <button class="button small">Apply</button>
      {isSearch(view) && (
        <a class="button small" href={viewHref(stream, { as: view.as, field })}>
          Clear
        </a>
      )}
    </form>
  )
}
