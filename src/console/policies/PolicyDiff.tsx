import type { Policy } from "../api/retention"
import { plural } from "../lib/format"
import { BYTES, formatQuantity, SECONDS } from "../lib/quantity"
import { Facts } from "../ui/Facts"
import { Notice } from "../ui/Notice"

/** What each field of a policy says, or nothing, always in the same order. */
function effects(policy?: Policy): string[] {
  const { retain_all, retain_bytes, retain_seconds, max_bytes, max_streams } = policy ?? {}
  return [
    retain_all ? "retain everything" : "",
    retain_bytes ? `retain ${formatQuantity(retain_bytes, BYTES)}` : "",
    retain_seconds ? `retain ${formatQuantity(retain_seconds, SECONDS)}` : "",
    typeof max_bytes === "number" ? `at most ${formatQuantity(max_bytes, BYTES)}` : "",
    typeof max_streams === "number" ? `at most ${plural(max_streams, "stream")}` : "",
  ]
}

const describe = (policy?: Policy): string => effects(policy).filter(Boolean).join(", ") || "no policy"

const hasRetention = (policy?: Policy): boolean =>
  !!(policy?.retain_all || policy?.retain_bytes || policy?.retain_seconds)

interface Props {
  /** As the server has parsed it. */
  prefix: string
  policies: Policy[]
  /** Absent for a deletion. */
  next?: Policy
}

/** The old and the new policy, and what ends. src/cli/policy/limits.rs decides that alike. */
export function PolicyDiff({ prefix, policies, next }: Props) {
  const old = policies.find((policy) => policy.prefix === prefix)
  const [above] = policies
    .filter((policy) => policy !== old && hasRetention(policy))
    .filter((policy) => policy.prefix === "/" || prefix.startsWith(`${policy.prefix}/`))
    .sort((one, other) => other.prefix.replace(/^\//, "").length - one.prefix.replace(/^\//, "").length)
  const ended = effects(old).filter((effect, field) => effect && !effects(next)[field])
  if (above?.retain_all && !hasRetention(old) && hasRetention(next) && !next?.retain_all) {
    ended.unshift(`retain everything (from ${above.prefix})`)
  }
  return (
    <>
      <Facts facts={{ Old: describe(old), New: describe(next) }} />
      {ended.length > 0 && <Notice tone="warning">This ends: {ended.join(", ")}.</Notice>}
    </>
  )
}
