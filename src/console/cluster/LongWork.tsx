import type { WorkEntry, WorkSummary } from "../api/cluster"
import { Card } from "../ui/Card"
import { type Column, Table } from "../ui/Table"
import { describeEntry, type Figures, formatFigures, isQueued, shareOf } from "./work"

interface Row {
  key: string
  title: string
  /** Whether the row adds up a kind. Its entries follow it. */
  isSum: boolean
  state: string
  figures: Figures
}

const COLUMNS: Column<Row>[] = [
  { title: "Work", cell: ({ title, isSum }) => (isSum ? <strong>{title}</strong> : title) },
  { title: "State", cell: ({ state }) => state || "–" },
  { title: "Progress", cell: ({ figures }) => <Progress {...figures} /> },
]

function Progress(figures: Figures) {
  if (figures.total_bytes === 0) return <>–</>
  const share = shareOf(figures)
  return (
    <div>
      {formatFigures(figures)}
      {share !== undefined && <progress class="info" value={share} aria-hidden="true" />}
    </div>
  )
}

function rowsOf(summary: WorkSummary): Row[] {
  const { kind, entries } = summary
  const queued = entries.filter(isQueued).length
  const title = kind.charAt(0).toUpperCase() + kind.slice(1)
  const entryRow = (entry: WorkEntry, index: number): Row => ({
    key: `${kind} ${index}`,
    title: `Node ${entry.node}${typeof entry.group === "number" ? `, group ${entry.group}` : ""}`,
    isSum: false,
    state: describeEntry(entry),
    figures: entry,
  })
  return [
    { key: kind, title, isSum: true, state: queued > 0 ? `${queued} queued` : "", figures: summary },
    ...entries.filter((entry) => !isQueued(entry) || entry.restarts > 0).map(entryRow),
  ]
}

/** The copies, splits, scrubs, erasures and backups in progress. */
export function LongWork({ work }: { work: WorkSummary[] }) {
  if (work.length === 0) return null
  return (
    <Card title="Work in progress">
      <Table label="Work in progress" columns={COLUMNS} rows={work.flatMap(rowsOf)} rowKey={({ key }) => key} />
    </Card>
  )
}
