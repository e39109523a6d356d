import { SearchX } from "lucide-preact"
import { useRef, useState } from "preact/hooks"
import { parseOffset } from "../api/offset"
import { getStreamEntry, headStream, type Stream } from "../api/streams"
import { href } from "../lib/route"
import { useQuery } from "../lib/useQuery"
import { Messages } from "../messages/Messages"
import { type View, viewOf } from "../messages/view"
import { AppliedPolicies } from "../policies/AppliedPolicies"
import { Breadcrumbs } from "../ui/Breadcrumbs"
import { Empty } from "../ui/Empty"
import { EndBadge } from "../ui/EndBadge"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { PageHeader } from "../ui/PageHeader"
import { type Action, ActionButtons, ActionDialog } from "./actions"
import { Details } from "./Details"
import { Forks, Subscribers } from "./relations"
import { TtlGate } from "./TtlGate"

export function StreamPage({ name, view }: { name: string; view: View }) {
  const query = useQuery(headStream, [name], 2000)
  const [action, setAction] = useState<Action | null>(null)
  const status = query.error?.status
  const missing = status === 404 || status === 410
  const current = missing ? undefined : query.data
  const firstIncarnation = useRef(current?.incarnation)
  firstIncarnation.current ??= current?.incarnation
  return (
    <>
      <Breadcrumbs view="streams" path={name} />
      <PageHeader title={name} badges={current?.closed && <EndBadge abandoned={current.abandoned} />}>
        {current && <ActionButtons stream={current} onAction={setAction} />}
      </PageHeader>
      {current && current.incarnation !== firstIncarnation.current && (
        <Notice tone="info">This stream was deleted and created again. Its earlier offsets no longer apply.</Notice>
      )}
      {missing ? (
        <Missing name={name} hasForks={status === 410} />
      ) : (
        <Loaded query={query}>
          {(stream) => <Content key={stream.incarnation} stream={stream} view={view} onAction={setAction} />}
        </Loaded>
      )}
      {action && <ActionDialog {...action} onClose={() => setAction(null)} />}
    </>
  )
}

function Content({ stream, view, onAction }: { stream: Stream; view: View; onAction: (action: Action) => void }) {
  const entry = useQuery(getStreamEntry, [stream.name], 2000).data
  const fork = entry?.forked_from
    ? { source: entry.forked_from, position: parseOffset(entry.fork_offset ?? "0") }
    : undefined
  return (
    <div class="with-details">
      <TtlGate ttlSeconds={stream.ttlSeconds}>
        <Messages
          stream={stream}
          view={viewOf(stream, view)}
          fork={fork}
          onAction={(kind, position) => onAction({ kind, stream, position })}
        />
      </TtlGate>
      <div class="stack">
        <Details stream={stream} entry={entry} />
        <AppliedPolicies path={stream.name} stream={stream} />
        <Forks name={stream.name} />
        <Subscribers name={stream.name} />
      </div>
    </div>
  )
}

function Missing({ name, hasForks }: { name: string; hasForks: boolean }) {
  if (hasForks) {
    return (
      <>
        <Empty icon={SearchX} title="This stream was deleted">
          Its name stays reserved until its forks are deleted too.
        </Empty>
        <Forks name={name} />
      </>
    )
  }
  const search = (
    <a class="button" href={href("streams", { prefix: name })}>
      Search for this prefix
    </a>
  )
  return (
    <Empty icon={SearchX} title="This stream does not exist" action={search}>
      It may have been deleted or have expired. It appears here as soon as it is created.
    </Empty>
  )
}
