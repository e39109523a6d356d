import { useLayoutEffect, useRef, useState } from "preact/hooks"
import type uPlot from "uplot"
import { isPartial, type Sample } from "../api/history"
import { Card } from "../ui/Card"
import { Coverage } from "./Coverage"
import { type ChartSpec, createPlot } from "./plot"

/** A line chart whose legend has the latest values, or those under the pointer. */
export function Chart({ spec, samples, nodes }: { spec: ChartSpec; samples: Sample[]; nodes: number }) {
  const element = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot | null>(null)
  const [hovered, setHovered] = useState<number | null>(null)
  useLayoutEffect(() => {
    plot.current = element.current && createPlot(element.current, spec, setHovered)
    return () => plot.current?.destroy()
  }, [spec])
  useLayoutEffect(() => {
    const values = spec.series.map(({ measure }) => samples.map((sample) => sample[measure] ?? null))
    const shading = samples.map((sample) => (isPartial(sample, nodes) ? 1 : 0))
    plot.current?.setData([samples.map(({ at }) => at), shading, ...values])
  }, [spec, samples, nodes])

  const shown = samples.at(hovered ?? -1)
  const legend = spec.series.map(({ label, measure, color }) => {
    const value = shown?.[measure]
    return (
      <li key={label} class={color}>
        {label} <strong>{typeof value === "number" ? spec.format(value) : "–"}</strong>
      </li>
    )
  })
  return (
    <Card title={spec.title} aside={<ul class="legend">{legend}</ul>}>
      <div class="plot-mark">
        <Coverage counted={shown?.nodes ?? nodes} total={nodes} noun="node" />
      </div>
      <div class="plot" ref={element} aria-hidden="true" />
    </Card>
  )
}
