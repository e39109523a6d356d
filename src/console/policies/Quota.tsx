import { Badge } from "../ui/Badge"
import { fullnessOf } from "./fullness"

const TONES = { "used up": "bad", "nearly full": "warning" } as const
const LABELS = { "used up": "Used up", "nearly full": "Nearly full" }

interface Props {
  /** Null for a quota that counts each child apart. */
  used: number | null
  max?: number | null
  format: (value: number) => string
}

export function Quota({ used, max, format }: Props) {
  if (typeof max !== "number") return <>–</>
  if (used === null) return <>{format(max)} each</>
  const fullness = fullnessOf(used, max)
  return (
    <div>
      {format(used)} of {format(max)} {fullness && <Badge tone={TONES[fullness]}>{LABELS[fullness]}</Badge>}
      <progress class={fullness ? TONES[fullness] : "info"} value={used >= max ? 1 : used / max} aria-hidden="true" />
    </div>
  )
}
