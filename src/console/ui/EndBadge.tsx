import { Badge } from "./Badge"

/** How a closed stream has ended. `abandoned` is undefined while that is unknown. */
export function EndBadge({ abandoned }: { abandoned: boolean | undefined }) {
  if (abandoned === undefined) return <Badge>Ended</Badge>
  return abandoned ? <Badge tone="warning">Abandoned</Badge> : <Badge>Closed</Badge>
}
