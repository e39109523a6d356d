import { SearchX } from "lucide-preact"
import { useRef, useState } from "preact/hooks"
import { headStream } from "../api/streams"
import { href } from "../lib/route"
import { useQuery } from "../lib/useQuery"
import { Messages } from "../messages/Messages"
import type { Anchor } from "../messages/useMessages"
import { Badge } from "../ui/Badge"
import { Breadcrumbs } from "../ui/Breadcrumbs"
import { Empty } from "../ui/Empty"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { PageHeader } from "../ui/PageHeader"
import { type Action, ActionButtons, ActionDialog } from "./actions"
import { Details } from "./Details"
import { Forks, Subscribers } from "./relations"
import { TtlGate } from "./TtlGate"

export function StreamPage({ name, anchor }: { name: string; anchor: Anchor }) {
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
      <PageHeader title={name} badges={current?.closed && <Badge>Closed</Badge>}>
        {current && <ActionButtons stream={current} onAction={setAction} />}
      </PageHeader>
      {current && current.incarnation !== firstIncarnation.current && (
        <Notice tone="info">This stream was deleted and created again. Its earlier offsets no longer apply.</Notice>
      )}
      {missing ? (
        <Missing name={name} hasForks={status === 410} />
      ) : (
        <Loaded query={query}>
          {(stream) => (
            <div key={stream.incarnation} class="with-details">
              <TtlGate ttlSeconds={stream.ttlSeconds}>
                <Messages
                  stream={stream}
                  anchor={anchor}
                  onAction={(kind, position) => setAction({ kind, stream, position })}
                />
              </TtlGate>
              <div class="stack">
                <Details stream={stream} />
                <Forks name={name} />
                <Subscribers name={name} />
              </div>
            </div>
          )}
        </Loaded>
      )}
      {action && <ActionDialog {...action} onClose={() => setAction(null)} />}
    </>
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
