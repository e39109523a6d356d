import { Pencil, RotateCw, Trash2 } from "lucide-preact"
import { useState } from "preact/hooks"
import { send } from "../api/http"
import { deleteSubscription, retrySubscription, type Subscription } from "../api/subscriptions"
import { href } from "../lib/route"
import { reloadAll } from "../lib/useQuery"
import { useSubmit } from "../lib/useSubmit"
import { ErrorNotice } from "../ui/ErrorNotice"
import { RequestDialog } from "../ui/RequestDialog"
import { toast } from "../ui/Toast"
import { EditDialog } from "./EditDialog"

export function Actions({ subscription }: { subscription: Subscription }) {
  const { id, type, webhook, delivery, failing_streams } = subscription
  // The dialog compares its input with the subscription as it was when it opened.
  const [editing, setEditing] = useState<Subscription | null>(null)
  const [deleting, setDeleting] = useState(false)
  const retry = useSubmit(async () => {
    await send(retrySubscription(subscription))
    toast("Delivery started")
    reloadAll()
  })
  return (
    <>
      {(webhook || type === "worker") && (
        <button
          class="button primary"
          disabled={!delivery && !failing_streams}
          aria-disabled={retry.busy}
          onClick={retry.submit}
        >
          <RotateCw />
          Retry now
        </button>
      )}
      {(webhook || type !== "worker") && (
        <button class="button" onClick={() => setEditing(subscription)}>
          <Pencil />
          Edit
        </button>
      )}
      <button class="button danger" onClick={() => setDeleting(true)}>
        <Trash2 />
        Delete
      </button>
      <ErrorNotice error={retry.error} />
      {editing && <EditDialog subscription={editing} onClose={() => setEditing(null)} />}
      {deleting && (
        <RequestDialog
          title="Delete this subscription?"
          action="Delete subscription"
          done="Subscription deleted"
          destructive
          next={href("subscriptions")}
          request={() => deleteSubscription(id)}
          onClose={() => setDeleting(false)}
        >
          <p>
            This deletes <strong class="name">{id}</strong> with its cursors, and cannot be undone. Its streams stay.
            {type === "worker" && " A running worker creates it again, and starts over."}
          </p>
        </RequestDialog>
      )}
    </>
  )
}
