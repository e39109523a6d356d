interface Props {
  label: string
  checked: boolean
  disabled?: boolean
  onValue: (checked: boolean) => void
}

export function Checkbox({ label, onValue, ...attributes }: Props) {
  return (
    <label class="with-icon">
      <input type="checkbox" {...attributes} onChange={(event) => onValue(event.currentTarget.checked)} />
      {label}
    </label>
  )
}
