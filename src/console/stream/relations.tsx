// What refers to a stream. These lists are not polled, as the server has to search for them.
import { RefreshCw } from "lucide-preact"
import type { ComponentChild } from "preact"
import { parseOffset } from "../api/offset"
import { listForks } from "../api/streams"
import { listSubscriptions } from "../api/subscriptions"
import { href } from "../lib/route"
import { type Query, useQuery } from "../lib/useQuery"
import { useViewer } from "../lib/viewer"
import { Card } from "../ui/Card"
import { Loaded } from "../ui/Loaded"
import { StreamLink } from "../ui/StreamLink"

export function Forks({ name }: { name: string }) {
  return (
    <Relations title="Forks" query={useQuery(listForks, [name])}>
      {({ streams }) =>
        streams.map((fork) => (
          <li key={fork.name} class="spread">
            <StreamLink name={fork.name} />
            <small>from offset {parseOffset(fork.fork_offset ?? "0")}</small>
          </li>
        ))
      }
    </Relations>
  )
}

export function Subscribers({ name }: { name: string }) {
  return (
    <Relations title="Subscriptions" query={useQuery(listSubscriptions, [useViewer().administer, { stream: name }])}>
      {({ subscriptions }) =>
        subscriptions.map(({ id, type }) => (
          <li key={id} class="spread">
            <a class="name" href={href("subscription", { id })}>
              {id}
            </a>
            <small>{type}</small>
          </li>
        ))
      }
    </Relations>
  )
}

interface Props<T> {
  title: string
  query: Query<T>
  children: (page: T) => ComponentChild[]
}

function Relations<T extends { more: boolean }>({ title, query, children }: Props<T>) {
  if (query.error?.status === 401 || query.error?.status === 403) return null
  // The page already warns of a missing quorum.
  const data = query.data && { more: query.data.more }
  const items = query.data ? children(query.data) : []
  const refresh = (
    <button class="icon-button" title="Refresh" aria-label={`Refresh ${title}`} onClick={query.reload}>
      <RefreshCw />
    </button>
  )
  return (
    <Card title={title} aside={refresh}>
      <Loaded query={{ ...query, data }}>
        {({ more }) => (
          <ul class="list">
            {items}
            {items.length === 0 && <li class="muted">None</li>}
            {more && <li class="muted">Only the first {items.length} are shown.</li>}
          </ul>
        )}
      </Loaded>
    </Card>
  )
}
