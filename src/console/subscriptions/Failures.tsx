import { useState } from "preact/hooks"
import { type Link, skipMessage, type Subscription } from "../api/subscriptions"
import { formatCount } from "../lib/format"
import { href } from "../lib/route"
import { Card } from "../ui/Card"
import { RequestDialog } from "../ui/RequestDialog"
import { type Column, Table } from "../ui/Table"
import { Time } from "../ui/Time"

/** The streams at which a worker subscription's handler fails. */
export function Failures({ id, streams, failing_streams = 0 }: Subscription) {
  // The dialog is about the message that failed when it opened.
  const [skipping, setSkipping] = useState<Link | null>(null)
  const failing = streams.filter(({ failure }) => failure)
  const columns: Column<Link>[] = [
    {
      title: "Stream",
      cell: ({ path, acked_offset }) => (
        <a
          class="name"
          title="Show the message"
          href={href("stream", { name: decodeURIComponent(path), offset: acked_offset })}
        >
          {decodeURIComponent(path)}
        </a>
      ),
    },
    { title: "Error", cell: ({ failure }) => <span class="danger">{failure?.error}</span> },
    { title: "Attempts", class: "end", cell: ({ failure }) => failure?.attempts },
    { title: "Next attempt", class: "end", cell: ({ failure }) => <NextAttempt at={failure?.next_attempt_at} /> },
    {
      title: "Message",
      class: "end",
      cell: (link) => (
        <button class="button" onClick={() => setSkipping(link)}>
          Skip
        </button>
      ),
    },
  ]
  const partial = failing_streams > failing.length && (
    <small>
      {failing.length} of {formatCount(failing_streams)}
    </small>
  )
  return (
    <>
      {failing.length > 0 && (
        <Card title="Failing streams" aside={partial}>
          <Table label="Failing streams" columns={columns} rows={failing} rowKey={({ path }) => path} />
        </Card>
      )}
      {skipping && (
        <RequestDialog
          title="Skip this message?"
          action="Skip message"
          done="Message skipped"
          destructive
          request={() => skipMessage(id, skipping)}
          onClose={() => setSkipping(null)}
        >
          <p>
            No worker of <strong class="name">{id}</strong> gets the message at which{" "}
            <strong class="name">{decodeURIComponent(skipping.path)}</strong> fails again. It stays in the stream.
          </p>
        </RequestDialog>
      )}
    </>
  )
}

function NextAttempt({ at }: { at?: string }) {
  if (!at) return <>running</>
  return Date.parse(at) > Date.now() ? <Time at={at} /> : <>now</>
}
