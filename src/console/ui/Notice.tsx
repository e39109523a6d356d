import { CircleAlert, CircleCheck, Info, TriangleAlert } from "lucide-preact"
import type { ComponentChildren } from "preact"
import type { Tone } from "./Badge"

export const TONE_ICONS = { neutral: Info, info: Info, good: CircleCheck, warning: TriangleAlert, bad: CircleAlert }

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  const Icon = TONE_ICONS[tone]
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon />
      <div>{children}</div>
    </div>
  )
}
