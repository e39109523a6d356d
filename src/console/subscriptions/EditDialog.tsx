import { useState } from "preact/hooks"
import { type Subscription, updateSubscription } from "../api/subscriptions"
import { Checkbox } from "../ui/Checkbox"
import { Field } from "../ui/Field"
import { RequestDialog } from "../ui/RequestDialog"

function parseHeaders(text: string): Record<string, string> {
  const lines = text.split("\n").filter((line) => line.trim())
  return Object.fromEntries(
    lines.map((line) => {
      const [, name, value = ""] = /^\s*([^\s:]+)\s*:(.*)/.exec(line) ?? []
      if (!name) throw new Error("Write each header as Name: value, on a line of its own.")
      return [name, value.trim()]
    }),
  )
}

/** Sends only what was changed, so that it keeps what others change meanwhile. */
export function EditDialog({ subscription, onClose }: { subscription: Subscription; onClose: () => void }) {
  const { id, webhook, pending_only = false } = subscription
  const stored = webhook?.header_names ?? []
  const [url, setUrl] = useState(webhook?.url ?? "")
  const [replaces, setReplaces] = useState(false)
  const [headers, setHeaders] = useState("")
  const [pendingOnly, setPendingOnly] = useState(pending_only)
  const request = () => {
    const changes = {
      url: webhook && url.trim() !== webhook.url ? url.trim() : undefined,
      headers: replaces || (stored.length === 0 && headers.trim()) ? parseHeaders(headers) : undefined,
    }
    if (changes.url && stored.length > 0 && !replaces) {
      throw new Error("Stored headers are not sent to a new URL. Replace them, or remove them.")
    }
    const update = {
      webhook: changes.url || changes.headers ? changes : undefined,
      pending_only: pendingOnly === pending_only ? undefined : pendingOnly,
    }
    if (!update.webhook && update.pending_only === undefined) throw new Error("Nothing was changed.")
    return updateSubscription(id, update)
  }
  return (
    <RequestDialog
      title="Edit subscription"
      action="Save"
      done="Subscription saved"
      request={request}
      onClose={onClose}
    >
      {webhook && <Field label="URL" required value={url} onValue={setUrl} />}
      {stored.length > 0 && (
        <Checkbox
          label={`Replace or remove the headers (${stored.join(", ")})`}
          checked={replaces}
          onValue={setReplaces}
        />
      )}
      {webhook && (replaces || stored.length === 0) && (
        <Field
          label="Headers"
          type="multiline"
          placeholder="Authorization: Bearer …"
          hint="One on each line. Their values cannot be shown again."
          value={headers}
          onValue={setHeaders}
        />
      )}
      {subscription.type !== "worker" && (
        <Checkbox
          label="Name only the streams with pending data in a wake"
          checked={pendingOnly}
          onValue={setPendingOnly}
        />
      )}
      <p class="muted">Cursors stay. The pattern, the lease and the wake stream cannot be changed.</p>
    </RequestDialog>
  )
}
