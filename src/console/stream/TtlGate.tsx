import { Timer } from "lucide-preact"
import type { ComponentChildren } from "preact"
import { useState } from "preact/hooks"
import { formatQuantity, SECONDS } from "../lib/quantity"
import { Empty } from "../ui/Empty"

/** Asks before a stream with a TTL is read, so that a look at its page does not prolong its life. */
export function TtlGate({ ttlSeconds, children }: { ttlSeconds?: number; children: ComponentChildren }) {
  const [accepted, setAccepted] = useState(false)
  if (ttlSeconds === undefined || accepted) return <>{children}</>
  const accept = (
    <button class="button primary" onClick={() => setAccepted(true)}>
      Show messages
    </button>
  )
  return (
    <Empty icon={Timer} title="Reading renews this stream’s TTL" action={accept}>
      It expires after {formatQuantity(ttlSeconds, SECONDS)} without a read or write, and not while you follow it.
    </Empty>
  )
}
