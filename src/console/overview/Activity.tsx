import { useMemo } from "preact/hooks"
import { type History, historyLoader, isPartial, type Sample } from "../api/history"
import { listStreams } from "../api/streams"
import { mayRead } from "../lib/grants"
import { useQuery } from "../lib/useQuery"
import { useViewer } from "../lib/viewer"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { Chart } from "./Chart"
import { CHARTS } from "./charts"
import { FirstStep } from "./FirstStep"

const hasStreams = async (signal: AbortSignal): Promise<boolean> => {
  const { streams, prefixes = [] } = await listStreams({ prefix: "", limit: 1 }, signal)
  return streams.length + prefixes.length > 0
}

/** The charts of the whole cluster or, while it has neither streams nor traffic, a first step. `nodes` is its size. */
export function Activity({ nodes = 0 }: { nodes?: number }) {
  const query = useQuery(useMemo(historyLoader, []), [], 3000)
  const isIdle = query.data?.samples.every(({ appends }) => !appends)
  const maybeNew = mayRead(useViewer().grants, "") && isIdle
  const streams = useQuery(hasStreams, maybeNew ? [] : null, 3000)
  if (maybeNew && !streams.error && !streams.data) return streams.data === false ? <FirstStep /> : null
  return <Loaded query={query}>{(history) => <Charts {...history} nodes={nodes} />}</Loaded>
}

function Charts({ samples, interval_seconds, missing_nodes, nodes }: History & { nodes: number }) {
  // An empty sample breaks the lines where no node was running.
  const points = useMemo(
    () =>
      samples.flatMap((sample, index): Sample[] => {
        const expected = (samples[index - 1]?.at ?? Infinity) + interval_seconds
        return sample.at > expected ? [{ at: expected }, sample] : [sample]
      }),
    [samples, interval_seconds],
  )
  return (
    <>
      <div class="spread">
        <h2>Activity of the cluster</h2>
        <small>
          Up to an hour, in steps of {interval_seconds} s
          {samples.some((sample) => isPartial(sample, nodes)) && ". Shaded steps lack a node"}
        </small>
      </div>
      {missing_nodes.length > 0 && (
        <Notice tone="info">
          The charts lack {missing_nodes.length === 1 ? "node" : "nodes"} {missing_nodes.join(", ")}, whose samples are
          unavailable.
        </Notice>
      )}
      <div class="columns">
        {CHARTS.map((spec) => (
          <Chart key={spec.title} spec={spec} samples={points} nodes={nodes} />
        ))}
      </div>
    </>
  )
}
