import { Plus, RefreshCw, Rows3, SearchX } from "lucide-preact"
import { useState } from "preact/hooks"
import { listByUpdate, listStreams, type StreamList } from "../api/streams"
import { href } from "../lib/route"
import { parentOf } from "../lib/url"
import { useQuery } from "../lib/useQuery"
import { Breadcrumbs } from "../ui/Breadcrumbs"
import { Empty } from "../ui/Empty"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { PageHeader } from "../ui/PageHeader"
import { Pager } from "../ui/Pager"
import { PrefixSearch } from "../ui/PrefixSearch"
import { Segments } from "../ui/Segments"
import { CreateDialog } from "./CreateDialog"
import { NameMatches } from "./NameMatches"
import { StreamTable } from "./StreamTable"
import { StreamTabs } from "./StreamTabs"

/** The last name of a page in the server's order, which compares UTF-8 where JavaScript compares UTF-16. */
function lastName({ streams, prefixes }: StreamList): string {
  const bytes = (name: string) => String.fromCharCode(...new TextEncoder().encode(name))
  const [stream = "", prefix = ""] = [streams.at(-1)?.name, prefixes?.at(-1)]
  return bytes(stream) > bytes(prefix) ? stream : prefix
}

const ORDER_REFUSALS: Record<string, string> = {
  "too-many-streams": "Too many streams lie below this prefix to order them by last update.",
  "unsupported-feature": "Ordering streams by last update needs cluster version 6.",
}

interface Props {
  prefix: string
  after?: string
  order?: "updated"
  /** Whether the prefix's last segment may be anywhere in a name. */
  anywhere: boolean
}

export function StreamsPage({ prefix, after, order, anywhere }: Props) {
  // Not polled: the server visits every stream below the prefix.
  const byUpdate = useQuery(listByUpdate, order && !anywhere ? [{ prefix, after }] : null)
  const refusal = ORDER_REFUSALS[byUpdate.error?.code ?? ""]
  const byName = useQuery(
    listStreams,
    anywhere || (order && !refusal) ? null : [{ prefix, after: order ? undefined : after }],
    3000,
  )
  const shownOrder = refusal ? undefined : order
  const [creating, setCreating] = useState(false)
  const folder = parentOf(prefix)
  const nameMatches = <NameMatches key={prefix} text={prefix} />
  const empty = after ? (
    <Empty icon={SearchX} title="No more streams">
      The list ends before this page.
    </Empty>
  ) : prefix ? (
    nameMatches
  ) : (
    <Empty icon={Rows3} title="No streams yet">
      Create one here, or with <code>weir stream create</code>. Slashes in names group streams into folders.
    </Empty>
  )
  return (
    <>
      <PageHeader title="Streams">
        {shownOrder && !anywhere && (
          <button class="button" onClick={byUpdate.reload}>
            <RefreshCw />
            Refresh
          </button>
        )}
        <button class="button primary" onClick={() => setCreating(true)}>
          <Plus />
          New stream
        </button>
      </PageHeader>
      <StreamTabs current="streams" prefix={folder} />
      <div class="spread">
        <Breadcrumbs view="streams" path={prefix} params={{ order }} />
        <div class="row">
          <Segments
            label="Order"
            options={{ "By name": undefined, "By last update": "updated" }}
            value={order}
            onValue={(order) => location.assign(href("streams", { prefix, order }))}
          />
          <PrefixSearch label="Search by name or id" view="streams" prefix={prefix} params={{ order }} />
        </div>
      </div>
      {refusal && <Notice tone="info">{refusal} They are listed by name.</Notice>}
      {anywhere ? (
        nameMatches
      ) : (
        <Loaded query={shownOrder ? byUpdate : byName}>
          {(list) => (
            <>
              {lastName(list) ? <StreamTable list={list} folder={folder} /> : empty}
              {lastName(list) && prefix !== folder && (
                <small class="name">
                  These names begin with “{prefix}”.{" "}
                  <a href={href("streams", { prefix, match: "anywhere" })}>
                    Find “{prefix.slice(folder.length)}” anywhere in a name
                  </a>
                </small>
              )}
              <Pager
                view="streams"
                params={{ prefix, order: shownOrder }}
                after={after}
                next={list.more ? (list.next ?? lastName(list)) : undefined}
              />
            </>
          )}
        </Loaded>
      )}
      {creating && <CreateDialog prefix={prefix} onClose={() => setCreating(false)} />}
    </>
  )
}
