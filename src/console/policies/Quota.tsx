import { Badge } from "../ui/Badge"

interface Props {
  /** Null for a quota that counts each child apart. */
  used: number | null
  max?: number | null
  format: (value: number) => string
}

export function Quota({ used, max, format }: Props) {
  if (typeof max !== "number") return <>–</>
  if (used === null) return <>{format(max)} each</>
  return (
    <div>
      {format(used)} of {format(max)} {used >= max && <Badge tone="bad">Used up</Badge>}
      <progress class={used >= max ? "bad" : "info"} value={used >= max ? 1 : used / max} aria-hidden="true" />
    </div>
  )
}
