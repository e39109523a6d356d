import { Check, Copy } from "lucide-preact"
import { useState } from "preact/hooks"

/** The Clipboard API is missing on plain HTTP, except on loopback, and the user may deny it. */
async function copy(text: string, button: HTMLElement): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text)
    return true
  } catch {
    const area = Object.assign(document.createElement("textarea"), { value: text })
    button.after(area)
    area.select()
    const copied = document.execCommand("copy")
    area.remove()
    button.focus()
    return copied
  }
}

/** Disabled without a `text`. */
export function CopyButton({ label, text }: { label: string; text?: string }) {
  const [copied, setCopied] = useState(false)
  const click = async (button: HTMLElement) => {
    setCopied(await copy(text ?? "", button))
    setTimeout(() => setCopied(false), 1500)
  }
  return (
    <button
      type="button"
      class="button small"
      disabled={text === undefined}
      onClick={(event) => void click(event.currentTarget)}
    >
      {copied ? <Check /> : <Copy />}
      {label}
      <span class="visually-hidden" role="status">
        {copied && "Copied"}
      </span>
    </button>
  )
}
