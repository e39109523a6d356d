import { href, type View } from "../lib/route"

/** Links to every folder on the way to `path`. */
export function Breadcrumbs({ view, path }: { view: View; path: string }) {
  const folders = path.split("/").slice(0, -1)
  return (
    <nav class="breadcrumbs" aria-label="Path">
      <a href={href(view)}>All streams</a>
      {folders.map((folder, depth) => (
        <span key={depth}>
          <a href={href(view, { prefix: `${folders.slice(0, depth + 1).join("/")}/` })}>{folder}</a>
        </span>
      ))}
    </nav>
  )
}
