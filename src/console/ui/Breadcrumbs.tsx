import { href, type View } from "../lib/route"
import type { Params } from "../lib/url"

/** Links to every folder on the way to `path`. */
export function Breadcrumbs({ view, path, params }: { view: View; path: string; params?: Params }) {
  const folders = path.split("/").slice(0, -1)
  return (
    <nav class="breadcrumbs" aria-label="Path">
      <a href={href(view, params)}>All streams</a>
      {folders.map((folder, depth) => (
        <span key={depth}>
          <a href={href(view, { ...params, prefix: `${folders.slice(0, depth + 1).join("/")}/` })}>{folder}</a>
        </span>
      ))}
    </nav>
  )
}
