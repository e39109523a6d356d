import { Plus, Rows3, SearchX } from "lucide-preact"
import { useState } from "preact/hooks"
import { listStreams, type StreamList } from "../api/streams"
import { prefixAdvice } from "../lib/input"
import { parentOf } from "../lib/url"
import { useQuery } from "../lib/useQuery"
import { Breadcrumbs } from "../ui/Breadcrumbs"
import { Empty } from "../ui/Empty"
import { Loaded } from "../ui/Loaded"
import { PageHeader } from "../ui/PageHeader"
import { Pager } from "../ui/Pager"
import { PrefixSearch } from "../ui/PrefixSearch"
import { CreateDialog } from "./CreateDialog"
import { StreamTable } from "./StreamTable"
import { StreamTabs } from "./StreamTabs"

/** The last name of a page in the server's order, which compares UTF-8 where JavaScript compares UTF-16. */
function lastName({ streams, prefixes }: StreamList): string {
  const bytes = (name: string) => String.fromCharCode(...new TextEncoder().encode(name))
  const [stream = "", prefix = ""] = [streams.at(-1)?.name, prefixes?.at(-1)]
  return bytes(stream) > bytes(prefix) ? stream : prefix
}

export function StreamsPage({ prefix, after }: { prefix: string; after?: string }) {
  const query = useQuery(listStreams, [{ prefix, after }], 3000)
  const [creating, setCreating] = useState(false)
  const folder = parentOf(prefix)
  const empty =
    prefix || after ? (
      <Empty icon={SearchX} title="No streams match">
        {prefixAdvice(prefix) ?? "The search matches the beginning of the whole name, and is case-sensitive."}
      </Empty>
    ) : (
      <Empty icon={Rows3} title="No streams yet">
        Create one here, or with <code>weir stream create</code>. Slashes in names group streams into folders.
      </Empty>
    )
  return (
    <>
      <PageHeader title="Streams">
        <button class="button primary" onClick={() => setCreating(true)}>
          <Plus />
          New stream
        </button>
      </PageHeader>
      <StreamTabs current="streams" prefix={folder} />
      <div class="spread">
        <Breadcrumbs view="streams" path={prefix} />
        <PrefixSearch view="streams" prefix={prefix} />
      </div>
      <Loaded query={query}>
        {(list) => (
          <>
            {lastName(list) ? <StreamTable list={list} folder={folder} /> : empty}
            <Pager view="streams" prefix={prefix} after={after} next={list.more ? lastName(list) : undefined} />
          </>
        )}
      </Loaded>
      {creating && <CreateDialog prefix={prefix} onClose={() => setCreating(false)} />}
    </>
  )
}
