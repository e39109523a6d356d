import { Card } from "../ui/Card"

interface Props {
  title: string
  empty: string
  entries: { name: string; url: string; value: number; text: string }[]
}

/** A bar chart of links. */
export function Ranking({ title, empty, entries }: Props) {
  const max = Math.max(1, ...entries.map(({ value }) => value))
  return (
    <Card title={title}>
      <ol class="list">
        {entries.map(({ name, url, value, text }) => (
          <li key={name}>
            <div class="spread">
              <a class="name" href={url}>
                {name}
              </a>
              <span class="muted">{text}</span>
            </div>
            <progress class="info" max={max} value={value} aria-hidden="true" />
          </li>
        ))}
        {entries.length === 0 && <li class="muted">{empty}</li>}
      </ol>
    </Card>
  )
}
