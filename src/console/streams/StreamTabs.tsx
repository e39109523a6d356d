import { href, type View } from "../lib/route"
import { useViewer } from "../lib/viewer"

export function StreamTabs({ current, prefix }: { current: View; prefix?: string }) {
  const { administer } = useViewer()
  const tab = (view: View, label: string, prefix?: string) => (
    <a href={href(view, { prefix })} aria-current={view === current ? "page" : undefined}>
      {label}
    </a>
  )
  return (
    <nav class="tabs" aria-label="Streams">
      {tab("streams", "Browse", prefix)}
      {tab("usage", "Usage", prefix)}
      {administer && tab("policies", "Policies")}
    </nav>
  )
}
