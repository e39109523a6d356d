import { changePolicy, type PolicyChange, previewPolicy } from "../api/retention"
import { formatBytes, plural } from "../lib/format"
import { useQuery } from "../lib/useQuery"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { RequestDialog } from "../ui/RequestDialog"
import { PolicyDiff } from "./PolicyDiff"

const WORDING = {
  set: { title: "Apply this policy?", action: "Apply policy", done: "Policy applied" },
  delete: { title: "Delete this policy?", action: "Delete policy", done: "Policy deleted" },
}

interface Props {
  change: PolicyChange
  onDone: () => void
  onClose: () => void
}

/** Shows a dry run first. Even a deletion can drop data, as the policy of a shorter prefix takes over. */
export function ConfirmPolicyDialog({ change, onDone, onClose }: Props) {
  const preview = useQuery(previewPolicy, [change])
  return (
    <RequestDialog
      {...WORDING[change.kind]}
      destructive
      disabled={!preview.data}
      request={() => changePolicy(change)}
      onDone={onDone}
      onClose={onClose}
    >
      <Loaded query={preview}>
        {({ prefix, bytes, streams, drops, policies }) => (
          <>
            <p>
              <strong class="name">{prefix}</strong> has {formatBytes(bytes)} in {plural(streams, "stream")}.
            </p>
            <PolicyDiff prefix={prefix} policies={policies} next={change.kind === "set" ? change.policy : undefined} />
            {drops?.bytes ? (
              <Notice tone="warning">
                This drops up to {formatBytes(drops.bytes)} from {plural(drops.streams, "stream")} now, and cannot be
                undone.
              </Notice>
            ) : (
              <Notice tone="info">This drops no messages now.</Notice>
            )}
          </>
        )}
      </Loaded>
    </RequestDialog>
  )
}
