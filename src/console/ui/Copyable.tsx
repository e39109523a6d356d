import { CopyButton } from "./CopyButton"

/** A command, a URL or a secret, in full. */
export function Copyable({ label, text }: { label: string; text: string }) {
  return (
    <div class="copyable">
      <code>{text}</code>
      <CopyButton label={label} text={text} />
    </div>
  )
}
