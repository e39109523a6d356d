import { Plus, Scissors } from "lucide-preact"
import { useState } from "preact/hooks"
import { listPolicies, type Policy, type PolicyChange } from "../api/retention"
import { useQuery } from "../lib/useQuery"
import { StreamTabs } from "../streams/StreamTabs"
import { Empty } from "../ui/Empty"
import { Loaded } from "../ui/Loaded"
import { PageHeader } from "../ui/PageHeader"
import { ConfirmPolicyDialog } from "./ConfirmPolicyDialog"
import { PolicyDialog } from "./PolicyDialog"
import { PolicyTable } from "./PolicyTable"

export function PoliciesPage() {
  const query = useQuery(listPolicies, [], 3000)
  const [editing, setEditing] = useState<Policy | null>(null)
  const [change, setChange] = useState<PolicyChange | null>(null)
  return (
    <>
      <PageHeader title="Streams">
        <button class="button primary" onClick={() => setEditing({ prefix: "" })}>
          <Plus />
          New policy
        </button>
      </PageHeader>
      <StreamTabs current="policies" />
      <Loaded query={query}>
        {(policies) =>
          policies.length > 0 ? (
            <PolicyTable
              policies={policies}
              onEdit={setEditing}
              onDelete={({ prefix }) => setChange({ kind: "delete", policy: { prefix } })}
            />
          ) : (
            <Empty icon={Scissors} title="No policies yet">
              A policy trims the streams below a prefix by size or age, or gives them a quota.
            </Empty>
          )
        }
      </Loaded>
      {change && (
        <ConfirmPolicyDialog change={change} onDone={() => setEditing(null)} onClose={() => setChange(null)} />
      )}
      {editing && (
        <PolicyDialog
          policy={editing}
          onReview={(policy) => setChange({ kind: "set", policy })}
          onClose={() => setEditing(null)}
        />
      )}
    </>
  )
}
