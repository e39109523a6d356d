import type { ComponentChildren } from "preact"

interface Props {
  title: string
  /** Shown beside the title. */
  aside?: ComponentChildren
  children: ComponentChildren
}

export function Card({ title, aside, children }: Props) {
  return (
    <section class="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  )
}
