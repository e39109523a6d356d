import { Field } from "../ui/Field"
import { LIMITS, type LimitsForm } from "./limits"

export function LimitFields({ form, onForm }: { form: LimitsForm; onForm: (form: LimitsForm) => void }) {
  return (
    <>
      <div class="field-row">
        {LIMITS.map(({ key, label }) => (
          <Field
            key={key}
            label={label}
            placeholder="The node’s limit"
            value={form[key] ?? ""}
            onValue={(text) => onForm({ ...form, [key]: text })}
          />
        ))}
      </div>
      <small>
        These limits apply on each node, in place of its <code>client_max_*</code>. 0 means no limit. Bytes need a unit,
        as in 10 MB.
      </small>
    </>
  )
}
