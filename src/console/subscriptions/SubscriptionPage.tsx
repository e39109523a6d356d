import { SearchX } from "lucide-preact"
import { getSubscription, type Subscription } from "../api/subscriptions"
import { formatDuration, plural, sentence } from "../lib/format"
import { href } from "../lib/route"
import { useQuery } from "../lib/useQuery"
import { useViewer } from "../lib/viewer"
import { Card } from "../ui/Card"
import { Empty } from "../ui/Empty"
import { Facts } from "../ui/Facts"
import { Loaded } from "../ui/Loaded"
import { Notice } from "../ui/Notice"
import { PageHeader } from "../ui/PageHeader"
import { StreamLink } from "../ui/StreamLink"
import { Time } from "../ui/Time"
import { Actions } from "./Actions"
import { Failures } from "./Failures"
import { Links } from "./Links"
import { Responses } from "./Responses"
import { Condition, Holder, Lag, LastResponse, NextAttempt } from "./status"

export function SubscriptionPage({ id }: { id: string }) {
  const query = useQuery(getSubscription, [useViewer().administer, id], 2000)
  const missing = query.error?.status === 404
  return (
    <>
      <nav class="breadcrumbs" aria-label="Path">
        <a href={href("subscriptions")}>All subscriptions</a>
      </nav>
      <PageHeader title={id} badges={!missing && query.data && <Condition of={query.data} />}>
        {!missing && query.data && <Actions subscription={query.data} />}
      </PageHeader>
      {missing ? (
        <Empty icon={SearchX} title="This subscription does not exist">
          It may have been deleted, or lie outside of your grants.
        </Empty>
      ) : (
        <Loaded query={query}>
          {(subscription) => (
            <>
              <Problems {...subscription} />
              <Facts
                layout="tiles"
                facts={{
                  Lag: <Lag of={subscription} />,
                  Holder: <Holder of={subscription} />,
                  "Last response": <LastResponse of={subscription} />,
                  "Next attempt": <NextAttempt of={subscription} />,
                }}
              />
              <div class="with-details">
                <div class="stack">
                  <Failures {...subscription} />
                  <Links {...subscription} />
                  {subscription.webhook && <Responses id={id} />}
                </div>
                <Details {...subscription} />
              </div>
            </>
          )}
        </Loaded>
      )}
    </>
  )
}

function Problems({ type, suspended, delivery, condition, streams_left_out }: Subscription) {
  return (
    <>
      {suspended && (
        <Notice tone="bad">
          <strong>Nothing is delivered.</strong> {sentence(suspended)}
        </Notice>
      )}
      {delivery && delivery.failures > 0 && (
        <Notice tone="bad">
          <strong>{plural(delivery.failures, "attempt")} failed.</strong> {sentence(delivery.last_failure ?? "")}
        </Notice>
      )}
      {condition === "unclaimed" && (
        <Notice tone="warning">
          {type === "worker"
            ? "No worker takes the streams that are ready. Check that one is running."
            : "No worker has claimed the wake. Check that one reads the wake stream."}
        </Notice>
      )}
      {streams_left_out && <Notice tone="warning">The pattern matches too many streams to link them all.</Notice>}
    </>
  )
}

function Details({
  id,
  type,
  pending_only,
  description,
  pattern,
  webhook,
  wake_stream,
  wake,
  lease_ttl_ms,
  created_at,
  created_by,
  missed_streams,
}: Subscription) {
  const facts = {
    Type: type,
    Root: id.includes("//") && <span class="name">{id.split("//")[0]}</span>,
    Description: description,
    Pattern: pattern && <code>{pattern}</code>,
    URL: webhook?.url,
    Headers: webhook?.header_names?.join(", "),
    "Wakes name": pending_only && "Only pending streams",
    "Wake stream": wake_stream && <StreamLink name={decodeURIComponent(wake_stream)} />,
    Lease: formatDuration(lease_ttl_ms / 1000),
    "Lease ends": wake?.lease_expires_at && <Time at={wake.lease_expires_at} />,
    Created: <Time at={created_at} />,
    "Created by": created_by?.token ?? created_by?.subject,
    "JWT expires": created_by?.expires_at && <Time at={created_by.expires_at} />,
    "Streams with missed messages": missed_streams,
  }
  return (
    <Card title="Details">
      <Facts facts={facts} />
    </Card>
  )
}
