import { Activity, KeyRound, LogOut, Server, Rows3, Webhook } from "lucide-preact"
import { href, useRoute } from "../lib/route"
import { useViewer } from "../lib/viewer"
import { ThemeSwitch } from "./ThemeSwitch"

const SECTIONS = [
  { label: "Overview", Icon: Activity, views: [""] },
  { label: "Streams", Icon: Rows3, views: ["streams", "stream", "usage", "policies"] },
  { label: "Subscriptions", Icon: Webhook, views: ["subscriptions", "subscription"] },
  { label: "Tokens", Icon: KeyRound, views: ["tokens"] },
  { label: "Cluster", Icon: Server, views: ["cluster"] },
] as const

const OPERATORS_SECTIONS = ["", "cluster"]

export function Sidebar({ onSignOut }: { onSignOut: () => void }) {
  const { view } = useRoute()
  const viewer = useViewer()
  return (
    <header class="sidebar">
      <div class="brand">
        <img src="console/icon.svg" alt="" width={28} height={28} />
        Weir
      </div>
      <nav aria-label="Sections">
        {SECTIONS.filter(({ views }) => viewer.administer || !OPERATORS_SECTIONS.includes(views[0])).map(
          ({ label, Icon, views }) => (
            <a
              key={label}
              href={href(views[0])}
              aria-current={views.some((each) => each === view) ? "page" : undefined}
            >
              <Icon />
              {label}
            </a>
          ),
        )}
      </nav>
      <div class="session">
        <span class="muted viewer" title={viewer.grants.join("\n")}>
          {viewer.auth ? (viewer.name ?? "Signed in") : "Authentication is off"}
        </span>
        {viewer.auth && (
          <button class="button small" onClick={onSignOut}>
            <LogOut />
            Sign out
          </button>
        )}
        <ThemeSwitch />
      </div>
    </header>
  )
}
