interface Props<T> {
  label: string
  /** Values by label. */
  options: Record<string, T>
  value: T
  onValue: (value: T) => void
}

/** A choice among a few values. */
export function Segments<T>({ label, options, value, onValue }: Props<T>) {
  return (
    <div class="segments" role="group" aria-label={label}>
      {Object.entries(options).map(([text, option]) => (
        <button key={text} type="button" aria-pressed={option === value} onClick={() => onValue(option)}>
          {text}
        </button>
      ))}
    </div>
  )
}
