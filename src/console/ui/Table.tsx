import type { ComponentChildren } from "preact"

export interface Column<Row> {
  title: string
  cell: (row: Row) => ComponentChildren
  /** `end` aligns to the right. */
  class?: "end"
  hidden?: boolean
}

interface Props<Row> {
  label: string
  columns: Column<Row>[]
  rows: Row[]
  rowKey: (row: Row) => string
}

/** Where its columns do not fit, each row is a block of labelled cells. */
export function Table<Row>({ label, columns, rows, rowKey }: Props<Row>) {
  const shown = columns.filter((column) => !column.hidden)
  return (
    <div class="table">
      <table aria-label={label}>
        <thead>
          <tr>
            {shown.map((column) => (
              <th key={column.title} scope="col" class={column.class}>
                {column.title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              {shown.map((column, index) => (
                <td
                  key={column.title}
                  data-title={index > 0 && column.title !== "Actions" ? column.title : undefined}
                  class={column.class}
                >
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
