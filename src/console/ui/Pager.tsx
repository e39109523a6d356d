import { ChevronRight, ChevronsLeft } from "lucide-preact"
import { href, type View } from "../lib/route"
import type { Params } from "../lib/url"

interface Props {
  view: View
  /** What all pages have in their URLs. */
  params: Params
  after?: string
  /** The `after` of the next page, if there is one. */
  next?: string
}

export function Pager({ view, params, after, next }: Props) {
  if (!after && !next) return null
  return (
    <nav class="row end" aria-label="Pages">
      {after && (
        <a class="button" href={href(view, params)}>
          <ChevronsLeft />
          First page
        </a>
      )}
      {next && (
        <a class="button" href={href(view, { ...params, after: next })}>
          Next page
          <ChevronRight />
        </a>
      )}
    </nav>
  )
}
