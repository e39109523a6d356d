import type { ComponentChildren } from "preact"
import { useState } from "preact/hooks"
import { Highlighted } from "../search/Highlighted"
import { type Part, titleOf } from "./join"

const CHARACTERS_PER_STEP = { text: 20_000, reasoning: 20_000, tool: 2000, result: 2000, error: 2000 }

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
  const limit = steps * CHARACTERS_PER_STEP[part.kind]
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
