import { useId } from "preact/hooks"

interface Props {
  label: string
  value: string
  onValue: (value: string) => void
  type?: "text" | "password" | "multiline"
  hint?: string
  placeholder?: string
  required?: boolean
  disabled?: boolean
  autofocus?: boolean
}

export function Field({ label, hint, onValue, type = "text", ...attributes }: Props) {
  const id = useId()
  const control = {
    ...attributes,
    id,
    spellcheck: false,
    autocomplete: "off",
    autocapitalize: "off" as const,
    "aria-describedby": hint && `${id}-hint`,
    onInput: (event: { currentTarget: { value: string } }) => onValue(event.currentTarget.value),
  }
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {type === "text" && <input type="text" {...control} />}
      {type === "password" && <input type="password" {...control} />}
      {type === "multiline" && <textarea rows={7} {...control} />}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  )
}
