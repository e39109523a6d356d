import type { Cluster } from "../api/cluster"
import { href } from "../lib/route"
import { TONE_ICONS } from "../ui/Notice"
import { type Finding, summarize } from "./findings"

const UNKNOWN = { tone: "neutral", text: "The cluster’s health is unknown, as this node does not report it." } as const

interface Props {
  cluster: Cluster
  findings: Finding[]
  outdated: boolean
}

export function Health({ cluster, findings, outdated }: Props) {
  const { tone, text } = outdated ? UNKNOWN : summarize(cluster, findings)
  const Icon = TONE_ICONS[tone]
  return (
    <section class="card health" aria-label="Health">
      <p class={`verdict ${tone}`} role="status">
        <Icon />
        {text}
      </p>
      <ul>
        {findings.map((finding, index) => (
          <FindingItem key={index} {...finding} />
        ))}
      </ul>
    </section>
  )
}

function FindingItem({ tone, title, detail, advice, view }: Finding) {
  const Icon = TONE_ICONS[tone]
  return (
    <li class={tone}>
      <Icon />
      <div>
        <h2>{title}</h2>
        {detail && <p>{detail}</p>}
        <p class="muted">
          {advice.split("`").map((part, index) => (index % 2 ? <code key={index}>{part}</code> : part))}
        </p>
      </div>
      {view && (
        <a class="button small" href={href(view)}>
          View {view}
        </a>
      )}
    </li>
  )
}
