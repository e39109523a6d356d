import type { Policy } from "../api/retention"
import { Facts } from "../ui/Facts"
import { Notice } from "../ui/Notice"
import { describe, effects } from "./describe"
import { hasQuota, hasRetention, inheritedQuota, inheritedRetention } from "./inheritance"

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
  const above = inheritedRetention(policies, prefix)
  const each_child = old?.each_child ?? /(^|\/)\*$/.test(prefix)
  const ended = effects(old).filter((effect, field) => effect && !effects(next)[field])
  if (above?.retain_all && !hasRetention(old) && hasRetention(next) && !next?.retain_all) {
    ended.unshift(`retain everything (from ${above.prefix})`)
  }
  const shared = inheritedQuota(policies, prefix)
  if (shared && !hasQuota(old) && hasQuota(next)) ended.push(`the quota of ${shared.prefix}`)
  return (
    <>
      <Facts
        facts={{
          Old: describe(old),
          New: describe(next && { ...next, each_child }),
          Inherits:
            above &&
            !hasRetention(next) &&
            `${describe({ ...above, max_bytes: null, max_streams: null, max_subscriptions: null })} (from ${above.prefix})`,
        }}
      />
      {next?.delete_when_empty && !old?.delete_when_empty && (
        <Notice tone="warning">Streams whose last message is older than that are deleted.</Notice>
      )}
      {ended.length > 0 && <Notice tone="warning">This ends: {ended.join(", ")}.</Notice>}
    </>
  )
}
