import type { Policy } from "../api/retention"
import { plural } from "../lib/format"
import { BYTES, formatQuantity, SECONDS } from "../lib/quantity"

/** What each field of a policy says, or nothing, always in the same order. */
export function effects(policy?: Policy): string[] {
  const {
    retain_all,
    retain_bytes,
    retain_seconds,
    delete_when_empty,
    max_bytes,
    max_streams,
    max_subscriptions,
    each_child,
  } = policy ?? {}
  const each = each_child ? " each" : ""
  return [
    retain_all ? "retain everything" : "",
    retain_bytes ? `retain ${formatQuantity(retain_bytes, BYTES)}` : "",
    retain_seconds ? `retain ${formatQuantity(retain_seconds, SECONDS)}` : "",
    delete_when_empty ? "delete when empty" : "",
    typeof max_bytes === "number" ? `at most ${formatQuantity(max_bytes, BYTES)}${each}` : "",
    typeof max_streams === "number" ? `at most ${plural(max_streams, "stream")}${each}` : "",
    typeof max_subscriptions === "number" ? `at most ${plural(max_subscriptions, "subscription")}${each}` : "",
  ]
}

export const describe = (policy?: Policy): string => effects(policy).filter(Boolean).join(", ") || "no policy"
