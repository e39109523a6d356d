import { useState } from "preact/hooks"
import type { Policy } from "../api/retention"
import { BYTES, COUNT, formatQuantity, parseQuantity, SECONDS } from "../lib/quantity"
import { Checkbox } from "../ui/Checkbox"
import { Dialog } from "../ui/Dialog"
import { Field } from "../ui/Field"

interface Props {
  /** A new policy has an empty prefix. */
  policy: Policy
  onReview: (policy: Policy) => void
  onClose: () => void
}

export function PolicyDialog({ policy, onReview, onClose }: Props) {
  const [prefix, setPrefix] = useState(policy.prefix)
  const [retainAll, setRetainAll] = useState(policy.retain_all ?? false)
  const [deletes, setDeletes] = useState(policy.delete_when_empty ?? false)
  const [size, setSize] = useState(formatQuantity(policy.retain_bytes, BYTES))
  const [age, setAge] = useState(formatQuantity(policy.retain_seconds, SECONDS))
  const [maxBytes, setMaxBytes] = useState(formatQuantity(policy.max_bytes, BYTES))
  const [maxStreams, setMaxStreams] = useState(formatQuantity(policy.max_streams, COUNT))
  const review = async () => {
    const limits = {
      ...(retainAll
        ? { retain_all: true }
        : {
            retain_bytes: parseQuantity(size, BYTES),
            retain_seconds: parseQuantity(age, SECONDS),
            delete_when_empty: deletes || undefined,
          }),
      max_bytes: parseQuantity(maxBytes, BYTES),
      max_streams: parseQuantity(maxStreams, COUNT),
    }
    if (deletes && !retainAll && !age.trim()) throw new Error("Deleting streams needs an age to retain.")
    if (Object.values(limits).every((limit) => limit === undefined)) throw new Error("Set a retention or a quota.")
    onReview({ prefix: policy.prefix || prefix.trim(), ...limits })
  }
  return (
    <Dialog title={policy.prefix ? "Edit policy" : "New policy"} action="Review" onSubmit={review} onClose={onClose}>
      <Field
        label="Prefix"
        hint="“chat” covers chat and chat/1, but not chatter. “/” covers all streams, and “users/*” each user apart."
        required
        disabled={!!policy.prefix}
        value={prefix}
        onValue={setPrefix}
      />
      <div class="field-row">
        <Field
          label="Retain size"
          hint="Per stream, such as 100 MB"
          disabled={retainAll}
          value={size}
          onValue={setSize}
        />
        <Field label="Retain age" hint="Such as 12 h or 30 d" disabled={retainAll} value={age} onValue={setAge} />
      </div>
      <Checkbox
        label="Delete a stream once its last message is older than that"
        checked={deletes && !retainAll}
        disabled={retainAll}
        onValue={setDeletes}
      />
      <Checkbox label="Retain everything, whatever a shorter prefix says" checked={retainAll} onValue={setRetainAll} />
      <div class="field-row">
        <Field label="Size quota" hint="In all, such as 50 GB" value={maxBytes} onValue={setMaxBytes} />
        <Field label="Stream quota" hint="Such as 10000" value={maxStreams} onValue={setMaxStreams} />
      </div>
    </Dialog>
  )
}
