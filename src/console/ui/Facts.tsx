import type { ComponentChildren } from "preact"

interface Props {
  /** Values by label. Those that are undefined, false or empty are left out. */
  facts: Record<string, ComponentChildren>
  layout?: "list" | "tiles"
}

export function Facts({ facts, layout = "list" }: Props) {
  const shown = Object.entries(facts).filter(([, value]) => value || value === 0)
  return (
    <dl class={`facts-${layout}`}>
      {shown.map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  )
}
