import { Search } from "lucide-preact"
import { useLayoutEffect, useRef } from "preact/hooks"
import { parsePrefix } from "../lib/input"
import { href, type View } from "../lib/route"
import type { Params } from "../lib/url"

const DEBOUNCE_MS = 200

interface Props {
  view: View
  prefix: string
  params?: Params
  label?: string
}

/** Edits the URL's `prefix`, and keeps `params`. The key `/` focuses it. */
export function PrefixSearch({ view, prefix, params, label = "Search by prefix" }: Props) {
  const input = useRef<HTMLInputElement>(null)
  const timer = useRef(0)
  const searched = useRef<string | null>(null)

  // The URL lags behind the typing, so only a prefix that came from elsewhere replaces the text.
  useLayoutEffect(() => {
    if (input.current && prefix !== searched.current) {
      clearTimeout(timer.current)
      input.current.value = prefix
    }
    searched.current = null
  }, [prefix])

  useLayoutEffect(() => {
    const focus = (event: KeyboardEvent) => {
      if (event.key !== "/" || (event.target as Element).closest("input, dialog")) return
      event.preventDefault()
      input.current?.focus()
    }
    addEventListener("keydown", focus)
    return () => {
      removeEventListener("keydown", focus)
      clearTimeout(timer.current)
    }
  }, [])

  const search = (text: string) => {
    clearTimeout(timer.current)
    timer.current = window.setTimeout(() => {
      searched.current = parsePrefix(text)
      location.replace(href(view, { ...params, prefix: searched.current }))
    }, DEBOUNCE_MS)
  }
  return (
    <div class="search" role="search">
      <Search />
      <input
        ref={input}
        type="search"
        aria-label={label}
        placeholder={label}
        spellcheck={false}
        autocapitalize="off"
        onInput={(event) => search(event.currentTarget.value)}
      />
      <kbd aria-hidden="true">/</kbd>
    </div>
  )
}
