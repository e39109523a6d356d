import { href, type View } from "../lib/route"
import { useViewer } from "../lib/viewer"

export function StreamTabs({ current, prefix }: { current: View; prefix?: string }) {
  if (!useViewer().administer) return null
  const tab = (view: View, label: string, prefix?: string) => (
    <a href={href(view, { prefix })} aria-current={view === current ? "page" : undefined}>
      {label}
    </a>
  )
  return (
    <nav class="tabs" aria-label="Streams">
      {tab("streams", "Browse", prefix)}
      {tab("usage", "Usage", prefix)}
      {tab("policies", "Policies")}
    </nav>
  )
}
