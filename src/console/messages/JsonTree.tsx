import { ChevronRight } from "lucide-preact"
import { useMemo, useState } from "preact/hooks"
import { hasMembers, type Member, membersOf } from "./json"
import { JsonText } from "./JsonText"

const MEMBERS_PER_STEP = 100
const CHARACTERS_PER_STEP = 5000

/** One level of a JSON value. Deeper levels and long values are parsed and shown on demand. */
export function JsonTree({ source }: { source: string }) {
  return hasMembers(source) ? <Members source={source} /> : <Scalar source={source} />
}

function Scalar({ source }: { source: string }) {
  const [limit, setLimit] = useState(CHARACTERS_PER_STEP)
  return (
    <span>
      <JsonText source={source} limit={limit} />
      {source.length > limit && (
        <button class="link" onClick={() => setLimit(limit + CHARACTERS_PER_STEP)}>
          Show more
        </button>
      )}
    </span>
  )
}

function Members({ source }: { source: string }) {
  const [limit, setLimit] = useState(MEMBERS_PER_STEP)
  const members = useMemo(() => membersOf(source, limit + 1), [source, limit])
  return (
    <ul class="json-tree">
      {members.slice(0, limit).map((member, index) => (
        <Branch key={index} {...member} />
      ))}
      {members.length > limit && (
        <li>
          <button class="link" onClick={() => setLimit(limit + MEMBERS_PER_STEP)}>
            Show more
          </button>
        </li>
      )}
    </ul>
  )
}

function Branch({ label, source }: Member) {
  const [open, setOpen] = useState(false)
  const key = label.length > 200 ? `${label.slice(0, 200)}…` : label
  if (!hasMembers(source))
    return (
      <li>
        {key}: <Scalar source={source} />
      </li>
    )
  return (
    <li>
      <button class="fold" aria-expanded={open} onClick={() => setOpen(!open)}>
        <ChevronRight />
        <span class="clipped">
          {key}: {!open && <JsonText source={source} limit={160} />}
        </span>
      </button>
      {open && <Members source={source} />}
    </li>
  )
}
