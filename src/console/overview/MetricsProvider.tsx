import { type ComponentChildren, createContext } from "preact"
import { useContext, useEffect, useState } from "preact/hooks"
import { getMetrics, type Metrics } from "../api/metrics"
import { useQuery } from "../lib/useQuery"
import { useViewer } from "../lib/viewer"
import { type Sample, sampleOf } from "./samples"

const HISTORY_SECONDS = 600

interface History {
  metrics?: Metrics
  samples: Sample[]
}

const HistoryContext = createContext<History>({ samples: [] })

export const useMetrics = (): History => useContext(HistoryContext)

/** Scrapes the node on every page: the server keeps no history for the charts. */
export function MetricsProvider({ children }: { children: ComponentChildren }) {
  const { data: metrics } = useQuery(getMetrics, useViewer().administer ? [] : null, 2000)
  const [history, setHistory] = useState<History>({ samples: [] })
  useEffect(() => {
    if (!metrics) return
    const isRecent = ({ atSeconds }: Sample) =>
      atSeconds < metrics.atSeconds && atSeconds > metrics.atSeconds - HISTORY_SECONDS
    setHistory((last) => ({ metrics, samples: [...last.samples.filter(isRecent), sampleOf(last.metrics, metrics)] }))
  }, [metrics])
  return <HistoryContext.Provider value={history}>{children}</HistoryContext.Provider>
}
