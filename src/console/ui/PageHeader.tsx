import type { ComponentChildren } from "preact"
import { useEffect } from "preact/hooks"

interface Props {
  title: string
  badges?: ComponentChildren
  /** The page's actions. */
  children?: ComponentChildren
}

export function PageHeader({ title, badges, children }: Props) {
  useEffect(() => {
    document.title = `${title} · Weir`
    return () => {
      document.title = "Weir"
    }
  }, [title])
  return (
    <header class="spread page-header">
      <div class="row">
        <h1>{title}</h1>
        {badges}
      </div>
      <div class="row">{children}</div>
    </header>
  )
}
