import { CircleCheck } from "lucide-preact"
import { useEffect, useState } from "preact/hooks"

const VISIBLE_MS = 4000
let show: ((toast: { text: string }) => void) | undefined

/** Confirms an action, also to screen readers. */
export const toast = (text: string): void => show?.({ text })

export function Toast() {
  const [current, setCurrent] = useState<{ text: string } | null>(null)
  useEffect(() => {
    show = setCurrent
    const timer = setTimeout(() => setCurrent(null), VISIBLE_MS)
    return () => clearTimeout(timer)
  }, [current])
  return (
    <div role="status">
      {current && (
        <p class="toast">
          <CircleCheck />
          {current.text}
        </p>
      )}
    </div>
  )
}
