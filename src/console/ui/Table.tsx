import type { ComponentChildren } from "preact"

export interface Column<Row> {
  title: string
  cell: (row: Row) => ComponentChildren
  /** `end` aligns to the right, and `secondary` hides the column in narrow windows. */
  class?: "end" | "secondary" | "end secondary"
}

interface Props<Row> {
  label: string
  columns: Column<Row>[]
  rows: Row[]
  /** Whether narrow windows show each row as a list of its cells. */
  stacked?: boolean
  rowKey: (row: Row) => string
}

export function Table<Row>({ label, columns, rows, stacked, rowKey }: Props<Row>) {
  return (
    <div class="table">
      <table class={stacked ? "stacked" : undefined} aria-label={label}>
        <thead>
          <tr>
            {columns.map((column) => (
              <th key={column.title} scope="col" class={column.class}>
                {column.title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              {columns.map((column) => (
                <td key={column.title} data-title={column.title} class={column.class}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}
