import { formatDuration } from "../lib/format"

/** A time relative to now. The page's polling keeps it current. */
export function Time({ at }: { at: string }) {
  const seconds = (Date.parse(at) - Date.now()) / 1000
  const distance = formatDuration(Math.abs(seconds))
  const relative = seconds > 0 ? `in ${distance}` : `${distance} ago`
  return (
    <time datetime={at} title={at}>
      {Math.abs(seconds) < 1 ? "now" : relative}
    </time>
  )
}
