import { useLayoutEffect, useRef, useState } from "preact/hooks"
import type uPlot from "uplot"
import type { Sample } from "../api/history"
import { Card } from "../ui/Card"
import { type ChartSpec, createPlot } from "./plot"

/** A line chart whose legend has the latest values, or those under the pointer. */
export function Chart({ spec, samples }: { spec: ChartSpec; samples: Sample[] }) {
  const element = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot | null>(null)
  const [hovered, setHovered] = useState<number | null>(null)
  useLayoutEffect(() => {
    plot.current = element.current && createPlot(element.current, spec, setHovered)
    return () => plot.current?.destroy()
  }, [spec])
  useLayoutEffect(() => {
    const values = spec.series.map(({ measure }) => samples.map((sample) => sample[measure] ?? null))
    plot.current?.setData([samples.map(({ at }) => at), ...values])
  }, [spec, samples])

  const legend = spec.series.map(({ label, measure, color }) => {
    const value = samples.at(hovered ?? -1)?.[measure]
    return (
      <li key={label} class={color}>
        {label} <strong>{typeof value === "number" ? spec.format(value) : "–"}</strong>
      </li>
    )
  })
  return (
    <Card title={spec.title} aside={<ul class="legend">{legend}</ul>}>
      <div class="plot" ref={element} aria-hidden="true" />
    </Card>
  )
}
