import type { LucideIcon } from "lucide-preact"
import type { ComponentChildren } from "preact"

interface Props {
  icon: LucideIcon
  title: string
  action?: ComponentChildren
  children: ComponentChildren
}

export function Empty({ icon: Icon, title, action, children }: Props) {
  return (
    <div class="empty">
      <Icon />
      <h2>{title}</h2>
      <p class="muted">{children}</p>
      {action}
    </div>
  )
}
