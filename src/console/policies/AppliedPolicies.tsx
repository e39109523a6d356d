import { listPolicies, type Policy } from "../api/retention"
import type { Stream } from "../api/streams"
import { sentence } from "../lib/format"
import { href } from "../lib/route"
import { useQuery } from "../lib/useQuery"
import { useViewer } from "../lib/viewer"
import { Badge } from "../ui/Badge"
import { Card } from "../ui/Card"
import { describe } from "./describe"
import { covering, hasQuota, hasRetention, hasSubscriptionQuota, inheritedQuota } from "./inheritance"

/** HEAD does not say where a stream's limits come from. If they differ from the policy's, they are its own. */
const isOverriddenBy = (stream: Stream, { retain_bytes, retain_seconds }: Policy): boolean =>
  stream.retainBytes !== (retain_bytes ?? undefined) || stream.retainSeconds !== (retain_seconds ?? undefined)

/** The policies that cover a path or a stream, if there are any and the viewer may list them. */
export function AppliedPolicies({ path, stream }: { path: string; stream?: Stream }) {
  const policies = covering(useQuery(listPolicies, useViewer().administer ? [] : null).data ?? [], path)
  if (policies.length === 0) return null
  const retaining = policies.find(hasRetention)
  const isReplaced = (policy: Policy, has: typeof hasQuota) =>
    policies.filter(has).some(({ prefix }) => inheritedQuota(policies, prefix, has) === policy)
  return (
    <Card title="Policies">
      <ul class="list">
        {policies.map((policy) => (
          <li key={policy.prefix}>
            <div class="spread">
              <a class="name" href={href("policies")}>
                {policy.prefix}
              </a>
              {policy.prefix !== (path || "/") && <Badge>Inherited</Badge>}
            </div>
            <small>
              {sentence(describe(policy))}
              {hasRetention(policy) && policy !== retaining && " A closer policy overrides this retention."}
              {isReplaced(policy, hasQuota) && " The child’s own quota replaces this one."}
              {isReplaced(policy, hasSubscriptionQuota) && " The child has its own quota of subscriptions."}
              {policy === retaining && stream && isOverriddenBy(stream, policy) && " The stream has limits of its own."}
            </small>
          </li>
        ))}
      </ul>
    </Card>
  )
}
