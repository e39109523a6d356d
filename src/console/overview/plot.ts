import uPlot from "uplot"
import type { Measure } from "../api/history"

const HEIGHT = 160
const MIN_SPAN_SECONDS = 600
const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "short" })

export interface ChartSpec {
  title: string
  format: (value: number) => string
  /** The top of the axis while all values are lower. */
  minTop: number
  series: { label: string; measure: Measure; color: "teal" | "violet" | "amber" | "red" }[]
}

/**
 * Draws an empty chart that follows the width of `element`. Its colours come from the style sheet.
 * Its data are the times, then 1 for each step to shade and 0 for the others, then the series of `spec`.
 */
export function createPlot(element: HTMLElement, spec: ChartSpec, onHover: (index: number | null) => void): uPlot {
  const style = getComputedStyle(element)
  const color = (name: string) => style.getPropertyValue(`--chart-${name}`).trim()
  const axis = { stroke: () => style.color, font: `11px ${style.fontFamily}`, ticks: { show: false } }
  const observer = new ResizeObserver(() => plot.setSize({ width: element.clientWidth, height: HEIGHT }))
  const options: uPlot.Options = {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [14, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: (_, min, max) => [Math.min(min, max - MIN_SPAN_SECONDS), max] },
      shading: { range: [0, 1] },
      y: { range: (_, _min, max) => [0, Math.max(spec.minTop, max * 1.15)] },
    },
    axes: [
      {
        ...axis,
        size: 30,
        space: 70,
        incrs: [60, 120, 300, 600, 900, 1800],
        grid: { show: false },
        values: (_, ticks) => ticks.map((at) => clock.format(at * 1000)),
      },
      {
        ...axis,
        size: 64,
        space: 26,
        grid: { stroke: color("grid"), width: 1 },
        values: (_, ticks) => ticks.map(spec.format),
      },
    ],
    series: [
      {},
      shading(`${color("amber")}26`),
      ...spec.series.map((series, index) => ({
        stroke: color(series.color),
        fill: index === 0 ? `${color(series.color)}1f` : undefined,
        width: 1.75,
        points: { show: false, size: 5, fill: color(series.color), filter: isolatedPoints },
      })),
    ],
    hooks: { setCursor: [({ cursor }) => onHover(cursor.idx ?? null)], destroy: [() => observer.disconnect()] },
  }
  const plot = new uPlot(options, [[], [], ...spec.series.map(() => [])], element)
  observer.observe(element)
  return plot
}

/** Fills the chart's height over the step that ends at each sample. */
function shading(fill: string): uPlot.Series {
  const paths = uPlot.paths.stepped?.({ align: -1 })
  return { scale: "shading", class: "shading", paths, fill, width: 0, points: { show: false } }
}

/** A value between two gaps has no line, and needs a dot. */
function isolatedPoints(plot: uPlot, series: number): number[] {
  const has = (index: number) => typeof plot.data[series]?.[index] === "number"
  return [...plot.data[0].keys()].filter((index) => has(index) && !has(index - 1) && !has(index + 1))
}
