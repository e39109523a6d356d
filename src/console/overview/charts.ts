import { formatBytes, formatLatency, formatRate } from "../lib/format"
import type { ChartSpec } from "./plot"

export const CHARTS: ChartSpec[] = [
  {
    title: "Appends",
    format: formatRate,
    minTop: 4,
    series: [
      { label: "Accepted", measure: "appends", color: "teal" },
      { label: "Failed", measure: "failed_appends", color: "red" },
    ],
  },
  {
    title: "Reads",
    format: formatRate,
    minTop: 4,
    series: [
      { label: "Catch-up", measure: "reads", color: "teal" },
      { label: "Live", measure: "live_reads", color: "violet" },
    ],
  },
  {
    title: "Latency",
    format: formatLatency,
    minTop: 0.004,
    series: [
      { label: "Append p50", measure: "append_p50", color: "teal" },
      { label: "p99", measure: "append_p99", color: "amber" },
      { label: "Read p99", measure: "read_p99", color: "violet" },
    ],
  },
  {
    title: "Disk, total",
    format: formatBytes,
    minTop: 1e6,
    series: [
      { label: "Stores", measure: "store_bytes", color: "teal" },
      { label: "Journal", measure: "journal_bytes", color: "violet" },
    ],
  },
]
