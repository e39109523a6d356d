import { useState } from "preact/hooks"
import type { Policy } from "../api/retention"
import { Checkbox } from "../ui/Checkbox"
import { Dialog } from "../ui/Dialog"
import { Field } from "../ui/Field"
import { formOf, type PolicyForm, policyOf } from "./form"

interface Props {
  /** A new policy has an empty prefix. */
  policy: Policy
  onReview: (policy: Policy) => void
  onClose: () => void
}

export function PolicyDialog({ policy, onReview, onClose }: Props) {
  const [prefix, setPrefix] = useState(policy.prefix)
  const [form, setForm] = useState(formOf(policy))
  const field = <Name extends keyof PolicyForm>(name: Name) => ({
    value: form[name],
    onValue: (value: PolicyForm[Name]) => setForm({ ...form, [name]: value }),
  })
  const { retainAll, deletes } = form
  const review = async () => onReview(policyOf(policy.prefix || prefix.trim(), form))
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
        <Field label="Retain size" hint="Per stream, such as 100 MB" disabled={retainAll} {...field("size")} />
        <Field label="Retain age" hint="Such as 12 h or 30 d" disabled={retainAll} {...field("age")} />
      </div>
      <Checkbox
        label="Delete a stream once its last message is older than that"
        checked={deletes && !retainAll}
        disabled={retainAll}
        onValue={field("deletes").onValue}
      />
      <Checkbox
        label="Retain everything, whatever a shorter prefix says"
        checked={retainAll}
        onValue={field("retainAll").onValue}
      />
      <div class="field-row">
        <Field label="Size quota" hint="In all, such as 50 GB" {...field("maxBytes")} />
        <Field label="Stream quota" hint="Such as 10000" {...field("maxStreams")} />
        <Field
          label="Subscription quota"
          hint="Of those whose ids lie below the prefix, as a root’s do"
          {...field("maxSubscriptions")}
        />
      </div>
    </Dialog>
  )
}
