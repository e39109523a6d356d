import { jsonOf, send } from "./http"

/** Requests per second, latencies in seconds, and sizes. */
export type Measure =
  | "appends"
  | "failed_appends"
  | "reads"
  | "live_reads"
  | "append_p50"
  | "append_p99"
  | "read_p99"
  | "store_bytes"
  | "journal_bytes"

/** One interval, summed over as many `nodes` as have a sample of it. `at` is in seconds since 1970. */
export type Sample = { at: number; nodes?: number } & Partial<Record<Measure, number | null>>

/** Whether a sample lacks one of the cluster's `nodes`. A node that responds still has none from before its start. */
export const isPartial = (sample: Sample, nodes: number): boolean => sample.nodes !== undefined && sample.nodes < nodes

export interface History {
  interval_seconds: number
  missing_nodes: number[]
  samples: Sample[]
}

export const HISTORY_SECONDS = 3600

/** A loader of the last hour, which asks only for what it does not have yet. */
export function historyLoader(): (signal: AbortSignal) => Promise<History> {
  let known: Sample[] = []
  return async (signal) => {
    const after = known.at(-1)?.at
    const history = jsonOf<History>(await send({ path: "v1/cluster/history", query: { after } }, signal))
    const samples = [...known, ...history.samples.filter(({ at }) => at > (after ?? 0))]
    known = samples.filter(({ at }) => at > (samples.at(-1)?.at ?? 0) - HISTORY_SECONDS)
    return { ...history, samples: known }
  }
}
