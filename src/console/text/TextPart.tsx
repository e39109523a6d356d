import type { ComponentChildren } from "preact"
import { useState } from "preact/hooks"
import { Highlighted } from "../search/Highlighted"
import { type Part, titleOf } from "./join"

const CHARACTERS_PER_STEP = { prose: 20_000, data: 2000 }
/** Each delta may have other fields, such as a counter, which would push the reply out of view. */
const FIRST_LINES_OF_FIELDS = 3

function limitOf({ kind, text }: Part, steps: number, find?: string): number {
  if (kind === "text" || kind === "reasoning") return steps * CHARACTERS_PER_STEP.prose
  const limit = steps * CHARACTERS_PER_STEP.data
  if (kind !== "rest" || steps > 1 || find) return limit
  return Math.min(limit, text.split("\n", FIRST_LINES_OF_FIELDS).join("\n").length)
}

interface Props {
  part: Part
  /** The text that was searched for. */
  find?: string
  /** Shown beside the title. */
  children: ComponentChildren
}

/** One part of a reply, as plain text: a model's Markdown or HTML is not rendered. */
export function TextPart({ part, find, children }: Props) {
  const [steps, setSteps] = useState(1)
  const limit = limitOf(part, steps, find)
  return (
    <div class={`part ${part.kind}`}>
      <div class="row">
        <strong class="name">{titleOf(part)}</strong>
        {part.lead && <small>continued</small>}
        {children}
      </div>
      <p dir="auto">
        <Highlighted text={part.text} find={find} limit={limit} />
      </p>
      {part.text.length > limit && (
        <button class="link" onClick={() => setSteps(steps * 2)}>
          Show more
        </button>
      )}
    </div>
  )
}
