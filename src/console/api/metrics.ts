import { send, textOf } from "./http"

type Labels = Record<string, string | undefined>

interface Series {
  name: string
  labels: Labels
  value: number
}

/** One scrape of Prometheus' text format. */
export class Metrics {
  private readonly all: Series[]

  constructor(
    text: string,
    readonly atSeconds: number,
  ) {
    this.all = Array.from(text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm), ([, name = "", labels = "", value]) => ({
      name,
      labels: Object.fromEntries(
        Array.from(labels.matchAll(/(\w+)="((?:\\.|[^"\\])*)"/g), ([, key, text]) => [key, text]),
      ),
      value: Number(value),
    }))
  }

  series(name: string, matches: (labels: Labels) => boolean = () => true): Series[] {
    return this.all.filter((series) => series.name === name && matches(series.labels))
  }

  sum(name: string, matches?: (labels: Labels) => boolean): number {
    return this.series(name, matches).reduce((sum, { value }) => sum + value, 0)
  }
}

export async function getMetrics(signal: AbortSignal): Promise<Metrics> {
  return new Metrics(textOf(await send({ path: "metrics" }, signal)), Date.now() / 1000)
}
