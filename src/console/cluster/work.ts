import type { WorkEntry } from "../api/cluster"
import { formatBytes, formatDuration, plural } from "../lib/format"

export type Figures = Pick<WorkEntry, "done_bytes" | "total_bytes" | "seconds_left">

/** From 0 to 1. Work that goes on although it has reached its total has no estimate, or has outgrown it. */
export const shareOf = ({ done_bytes, total_bytes }: Figures): number | undefined =>
  done_bytes < total_bytes ? done_bytes / total_bytes : undefined

/** In the form of `weir cluster status`. */
export function formatFigures(figures: Figures): string {
  const share = shareOf(figures)
  const done = formatBytes(figures.done_bytes)
  if (share === undefined) return `${done} so far`
  const left = typeof figures.seconds_left === "number" ? `, ${formatDuration(figures.seconds_left)} left` : ""
  return `${done} of ${formatBytes(figures.total_bytes)} (${Math.floor(share * 100)}%)${left}`
}

export const isQueued = ({ waits_for }: WorkEntry): boolean => waits_for === "turn"

/** What an entry does or waits for, and why it has started over. */
export function describeEntry(entry: WorkEntry): string {
  const waits: Record<string, string> = {
    turn: "its turn",
    source: "a node that can send it",
    room: `${formatBytes(entry.missing_bytes)} more free space`,
  }
  const state = entry.waits_for ? `waits for ${waits[entry.waits_for] ?? entry.waits_for}` : entry.step || "starting"
  if (!entry.restart_reason) return state
  return `${state}; started over ${plural(entry.restarts, "time")}, last because: ${entry.restart_reason}`
}
