import { ChevronRight, ChevronsLeft } from "lucide-preact"
import { href, type View } from "../lib/route"

interface Props {
  view: View
  prefix: string
  after?: string
  /** The last name on this page, if more follow. */
  next?: string
}

export function Pager({ view, prefix, after, next }: Props) {
  if (!after && !next) return null
  return (
    <nav class="row end" aria-label="Pages">
      {after && (
        <a class="button" href={href(view, { prefix })}>
          <ChevronsLeft />
          First page
        </a>
      )}
      {next && (
        <a class="button" href={href(view, { prefix, after: next })}>
          Next page
          <ChevronRight />
        </a>
      )}
    </nav>
  )
}
