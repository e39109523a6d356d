import { plural } from "../lib/format"
import { Badge } from "../ui/Badge"

interface Props {
  counted: number
  total: number
  noun: "node" | "group"
}

/** Marks figures that lack some of the cluster's nodes or groups. */
export function Coverage({ counted, total, noun }: Props) {
  if (counted >= total) return null
  return (
    <Badge tone="warning">
      Only {counted} of {plural(total, noun)}
    </Badge>
  )
}
