// The parts of a subscription's state that the list and the page share.
import type { Subscription } from "../api/subscriptions"
import { formatBytes, plural } from "../lib/format"
import { Badge } from "../ui/Badge"
import { Time } from "../ui/Time"

type Props = { of: Subscription }

const CONDITIONS = {
  idle: { tone: "good", label: "Idle" },
  awake: { tone: "info", label: "Awake" },
  unclaimed: { tone: "warning", label: "Unclaimed" },
  failing: { tone: "bad", label: "Failing" },
} as const

export function Condition({ of: { condition, suspended } }: Props) {
  const { tone, label } = CONDITIONS[condition]
  return <Badge tone={tone}>{suspended ? "Suspended" : label}</Badge>
}

export function Lag({ of: { pending_bytes, pending_streams } }: Props) {
  if (!pending_streams) return <>None</>
  return (
    <>
      {formatBytes(pending_bytes)} <small>in {plural(pending_streams, "stream")}</small>
    </>
  )
}

export function Holder({ of: { wake, streams } }: Props) {
  const holders = new Set([wake, ...streams].flatMap((held) => held?.holder ?? []))
  return <span class="name">{[...holders].join(", ") || "–"}</span>
}

export function LastResponse({ of: { last_answer } }: Props) {
  if (!last_answer) return <>–</>
  const { status, failure, at } = last_answer
  return (
    <>
      <span class={failure ? "danger" : undefined} title={failure}>
        {status ?? "No response"}
      </span>{" "}
      <small>
        <Time at={at} />
      </small>
    </>
  )
}

export function NextAttempt({ of: { delivery } }: Props) {
  const at = delivery?.next_attempt_at
  if (!at) return <>–</>
  return Date.parse(at) > Date.now() ? <Time at={at} /> : <>now</>
}
