import { useState } from "preact/hooks"
import { limitToken, type Token } from "../api/tokens"
import { RequestDialog } from "../ui/RequestDialog"
import { LimitFields } from "./LimitFields"
import { formOf, limitsOf } from "./limits"

export function LimitsDialog({ token, onClose }: { token: Token; onClose: () => void }) {
  const [form, setForm] = useState(formOf(token.limits))
  return (
    <RequestDialog
      title="Limits of this token"
      action="Set limits"
      done="Limits set"
      request={() => limitToken(token.name, limitsOf(form) ?? {})}
      onClose={onClose}
    >
      <p>
        They apply to <strong class="name">{token.name}</strong> and its workers, but not to the links that it signs.
      </p>
      <LimitFields form={form} onForm={setForm} />
    </RequestDialog>
  )
}
