import { href } from "../lib/route"

export function StreamLink({ name }: { name: string }) {
  return (
    <a class="name" href={href("stream", { name })}>
      {name}
    </a>
  )
}
