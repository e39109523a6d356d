import type { Policy, PolicyState } from "../api/retention"
import { formatBytes, formatCount } from "../lib/format"
import { formatRetention } from "../lib/quantity"
import { href } from "../lib/route"
import { Badge } from "../ui/Badge"
import { type Column, Table } from "../ui/Table"
import { hasQuota, hasRetention, hasSubscriptionQuota, inheritedQuota, inheritedRetention } from "./inheritance"
import { Quota } from "./Quota"

interface Props {
  policies: PolicyState[]
  onEdit: (policy: Policy) => void
  onDelete: (policy: Policy) => void
}

export function PolicyTable({ policies, onEdit, onDelete }: Props) {
  const quota = (own: PolicyState, unit: "bytes" | "streams", format: (value: number) => string) => {
    const inherited = hasQuota(own) ? undefined : inheritedQuota(policies, own.prefix)
    const max = inherited?.[`max_${unit}`]
    if (!inherited || typeof max !== "number")
      return <Quota used={own[`used_${unit}`]} max={own[`max_${unit}`]} format={format} />
    return (
      <div>
        {format(max)} <InheritedFrom {...inherited} />
      </div>
    )
  }
  const columns: Column<PolicyState>[] = [
    {
      title: "Prefix",
      cell: ({ prefix, each_child, pending }) => (
        <div class="row">
          <a
            class="name"
            href={href("usage", { prefix: each_child || prefix === "/" ? prefix.slice(0, -1) : `${prefix}/` })}
          >
            {prefix}
          </a>
          {each_child && <Badge>Each child</Badge>}
          {pending && <Badge tone="info">Applying</Badge>}
        </div>
      ),
    },
    {
      title: "Retains",
      cell: (policy) => <Retention own={policy} policies={policies} />,
    },
    {
      title: "Size quota",
      cell: (policy) => quota(policy, "bytes", formatBytes),
    },
    {
      title: "Stream quota",
      cell: (policy) => quota(policy, "streams", formatCount),
    },
    {
      title: "Subscription quota",
      cell: (policy) => <SubscriptionQuota own={policy} policies={policies} />,
    },
    {
      title: "Actions",
      class: "end",
      cell: (policy) => (
        <>
          <button class="button small" onClick={() => onEdit(policy)}>
            Edit
          </button>{" "}
          <button class="button small danger" onClick={() => onDelete(policy)}>
            Delete
          </button>
        </>
      ),
    },
  ]
  return <Table label="Policies" columns={columns} rows={policies} rowKey={({ prefix }) => prefix} />
}

function Retention({ own, policies }: { own: Policy; policies: Policy[] }) {
  const policy = hasRetention(own) ? own : inheritedRetention(policies, own.prefix)
  if (!policy) return <>–</>
  return (
    <div>
      {policy.retain_all ? "Everything" : formatRetention(policy.retain_bytes, policy.retain_seconds)}
      {policy.delete_when_empty && ", then deletes the stream"}
      {policy !== own && <InheritedFrom {...policy} />}
    </div>
  )
}

function SubscriptionQuota({ own, policies }: { own: Policy; policies: Policy[] }) {
  const policy = hasSubscriptionQuota(own) ? own : inheritedQuota(policies, own.prefix, hasSubscriptionQuota)
  if (typeof policy?.max_subscriptions !== "number") return <>–</>
  return (
    <div>
      {formatCount(policy.max_subscriptions)} {own.each_child && "each"}
      {policy !== own && <InheritedFrom {...policy} />}
    </div>
  )
}

function InheritedFrom({ prefix }: Policy) {
  return (
    <small class="note">
      Inherited from <span class="name">{prefix}</span>
    </small>
  )
}
