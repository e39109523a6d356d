import { SearchX, Webhook } from "lucide-preact"
import { listSubscriptions, type Subscription } from "../api/subscriptions"
import { href } from "../lib/route"
import { useQuery } from "../lib/useQuery"
import { useViewer } from "../lib/viewer"
import { Empty } from "../ui/Empty"
import { Loaded } from "../ui/Loaded"
import { PageHeader } from "../ui/PageHeader"
import { Pager } from "../ui/Pager"
import { PrefixSearch } from "../ui/PrefixSearch"
import { type Column, Table } from "../ui/Table"
import { Condition, Holder, Lag, LastResponse, NextAttempt } from "./status"

const COLUMNS: Column<Subscription>[] = [
  {
    title: "Subscription",
    cell: ({ id }) => (
      <a class="name" href={href("subscription", { id })}>
        {id}
      </a>
    ),
  },
  { title: "Type", cell: ({ type }) => <span class="muted">{type}</span> },
  { title: "State", cell: (row) => <Condition of={row} /> },
  { title: "Lag", cell: (row) => <Lag of={row} /> },
  { title: "Holder", cell: (row) => <Holder of={row} /> },
  { title: "Last response", cell: (row) => <LastResponse of={row} /> },
  { title: "Next attempt", class: "end", cell: (row) => <NextAttempt of={row} /> },
]

export function SubscriptionsPage({ prefix, after }: { prefix: string; after?: string }) {
  const query = useQuery(listSubscriptions, [useViewer().administer, { prefix, after }], 2000)
  const empty =
    prefix || after ? (
      <Empty icon={SearchX} title="No subscriptions match">
        The search matches the beginning of the id, and is case-sensitive.
      </Empty>
    ) : (
      <Empty icon={Webhook} title="No subscriptions yet">
        A subscription wakes a worker or calls a webhook when its streams have new messages. Create one with{" "}
        <code>PUT /v1/stream/__ds/subscriptions/ID</code>.
      </Empty>
    )
  return (
    <>
      <PageHeader title="Subscriptions">
        <PrefixSearch view="subscriptions" prefix={prefix} />
      </PageHeader>
      <Loaded query={query}>
        {({ subscriptions, more }) => (
          <>
            {subscriptions.length > 0 ? (
              <Table label="Subscriptions" columns={COLUMNS} rows={subscriptions} rowKey={({ id }) => id} />
            ) : (
              empty
            )}
            <Pager
              view="subscriptions"
              params={{ prefix }}
              after={after}
              next={more ? subscriptions.at(-1)?.id : undefined}
            />
          </>
        )}
      </Loaded>
    </>
  )
}
