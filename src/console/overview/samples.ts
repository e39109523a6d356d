import type { Metrics } from "../api/metrics"

/** Scrapes that lie further apart, as after a hidden tab, leave a gap in the charts. */
const MAX_GAP_SECONDS = 30

export type Measure =
  "appends" | "failedAppends" | "reads" | "liveReads" | "appendP50" | "appendP99" | "readP99" | "stores" | "journal"

export type Sample = { atSeconds: number } & Partial<Record<Measure, number>>

/** What happened between two scrapes. */
export function sampleOf(previous: Metrics | undefined, current: Metrics): Sample {
  const { atSeconds } = current
  const gauges = {
    atSeconds,
    stores: current.sum("weir_store_live_bytes") + current.sum("weir_store_reusable_bytes"),
    journal: current.sum("weir_journal_bytes"),
  }
  if (!previous) return gauges
  const seconds = atSeconds - previous.atSeconds
  const restarted = current.sum("process_start_time_seconds") !== previous.sum("process_start_time_seconds")
  if (restarted || seconds <= 0 || seconds > MAX_GAP_SECONDS) return { atSeconds }

  const rate = (operations: string[], statuses: RegExp) => {
    const total = (metrics: Metrics) =>
      metrics.sum(
        "weir_http_requests_total",
        ({ operation = "", status = "" }) => operations.includes(operation) && statuses.test(status),
      )
    return Math.max(0, total(current) - total(previous)) / seconds
  }
  const appends = bucketsBetween(previous, current, "append")
  return {
    ...gauges,
    appends: rate(["append"], /^2/),
    failedAppends: rate(["append"], /^[45]/),
    reads: rate(["read"], /^[23]/),
    liveReads: rate(["long-poll", "sse"], /^[23]/),
    appendP50: quantile(appends, 0.5),
    appendP99: quantile(appends, 0.99),
    readP99: quantile(bucketsBetween(previous, current, "read"), 0.99),
  }
}

interface Bucket {
  limit: number
  /** Cumulative. */
  count: number
}

function bucketsBetween(previous: Metrics, current: Metrics, operation: string): Bucket[] {
  const buckets = (metrics: Metrics) =>
    metrics.series("weir_http_request_duration_seconds_bucket", (labels) => labels.operation === operation)
  const before = buckets(previous)
  return buckets(current).map(({ labels, value }, index) => ({
    limit: Number(labels.le),
    count: value - (before[index]?.value ?? 0),
  }))
}

/** Interpolates within a bucket, as Prometheus' `histogram_quantile` does. */
function quantile(buckets: Bucket[], share: number): number | undefined {
  const rank = share * (buckets.at(-1)?.count ?? 0)
  const index = buckets.findIndex(({ count }) => count >= rank)
  const [lower = { limit: 0, count: 0 }, upper] = [buckets[index - 1], buckets[index]]
  if (!upper || rank <= 0) return undefined
  if (!Number.isFinite(upper.limit)) return lower.limit
  return lower.limit + ((upper.limit - lower.limit) * (rank - lower.count)) / (upper.count - lower.count)
}
