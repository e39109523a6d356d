import type { Policy, PolicyState } from "../api/retention"
import { formatBytes, formatCount } from "../lib/format"
import { formatRetention } from "../lib/quantity"
import { href } from "../lib/route"
import { Badge } from "../ui/Badge"
import { type Column, Table } from "../ui/Table"

interface Props {
  policies: PolicyState[]
  onEdit: (policy: Policy) => void
  onDelete: (policy: Policy) => void
}

export function PolicyTable({ policies, onEdit, onDelete }: Props) {
  const columns: Column<PolicyState>[] = [
    {
      title: "Prefix",
      cell: ({ prefix, pending }) => (
        <div class="row">
          <a class="name" href={href("usage", { prefix: prefix === "/" ? "" : `${prefix}/` })}>
            {prefix}
          </a>
          {pending && <Badge tone="info">Applying</Badge>}
        </div>
      ),
    },
    {
      title: "Retains",
      cell: (policy) =>
        policy.retain_all ? "Everything" : formatRetention(policy.retain_bytes, policy.retain_seconds) || "–",
    },
    {
      title: "Size quota",
      cell: (policy) => <Quota used={policy.used_bytes ?? 0} max={policy.max_bytes} format={formatBytes} />,
    },
    {
      title: "Stream quota",
      cell: (policy) => <Quota used={policy.used_streams ?? 0} max={policy.max_streams} format={formatCount} />,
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

function Quota({ used, max, format }: { used: number; max?: number | null; format: (value: number) => string }) {
  if (typeof max !== "number") return <>–</>
  return (
    <>
      {format(used)} of {format(max)} {used >= max && <Badge tone="bad">Used up</Badge>}
      <progress class={used >= max ? "bad" : "info"} value={used >= max ? 1 : used / max} aria-hidden="true" />
    </>
  )
}
