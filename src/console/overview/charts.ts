import { formatBytes, formatLatency, formatRate } from "../lib/format"
import type { ChartSpec } from "./plot"

export const CHARTS: ChartSpec[] = [
  {
    title: "Appends",
    format: formatRate,
    minTop: 4,
    series: [
      { label: "Accepted", measure: "appends", color: "teal" },
      { label: "Failed", measure: "failedAppends", color: "red" },
    ],
  },
  {
    title: "Reads",
    format: formatRate,
    minTop: 4,
    series: [
      { label: "Catch-up", measure: "reads", color: "teal" },
      { label: "Live", measure: "liveReads", color: "violet" },
    ],
  },
  {
    title: "Latency",
    format: formatLatency,
    minTop: 0.004,
    series: [
      { label: "Append p50", measure: "appendP50", color: "teal" },
      { label: "p99", measure: "appendP99", color: "amber" },
      { label: "Read p99", measure: "readP99", color: "violet" },
    ],
  },
  {
    title: "Disk",
    format: formatBytes,
    minTop: 1e6,
    series: [
      { label: "Stores", measure: "stores", color: "teal" },
      { label: "Journal", measure: "journal", color: "violet" },
    ],
  },
]
