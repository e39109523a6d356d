import type { Policy, PolicyState } from "../api/retention"
import { formatBytes, formatCount } from "../lib/format"
import { formatRetention } from "../lib/quantity"
import { href } from "../lib/route"
import { Badge } from "../ui/Badge"
import { type Column, Table } from "../ui/Table"
import { hasRetention, inheritedRetention } from "./inheritance"
import { Quota } from "./Quota"

interface Props {
  policies: PolicyState[]
  onEdit: (policy: Policy) => void
  onDelete: (policy: Policy) => void
}

export function PolicyTable({ policies, onEdit, onDelete }: Props) {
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
      cell: (policy) => <Quota used={policy.used_bytes} max={policy.max_bytes} format={formatBytes} />,
    },
    {
      title: "Stream quota",
      cell: (policy) => <Quota used={policy.used_streams} max={policy.max_streams} format={formatCount} />,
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
  return <Table stacked label="Policies" columns={columns} rows={policies} rowKey={({ prefix }) => prefix} />
}

function Retention({ own, policies }: { own: Policy; policies: Policy[] }) {
  const policy = hasRetention(own) ? own : inheritedRetention(policies, own.prefix)
  if (!policy) return <>–</>
  return (
    <div>
      {policy.retain_all ? "Everything" : formatRetention(policy.retain_bytes, policy.retain_seconds)}
      {policy.delete_when_empty && ", then deletes the stream"}
      {policy !== own && (
        <small class="note">
          Inherited from <span class="name">{policy.prefix}</span>
        </small>
      )}
    </div>
  )
}
