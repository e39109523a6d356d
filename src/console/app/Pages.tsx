import { Compass, Lock } from "lucide-preact"
import { useEffect, useLayoutEffect, useRef } from "preact/hooks"
import { ClusterPage } from "../cluster/ClusterPage"
import { grantedPaths } from "../lib/grants"
import { href, type Route, useRoute } from "../lib/route"
import { useViewer } from "../lib/viewer"
import { OverviewPage } from "../overview/OverviewPage"
import { PoliciesPage } from "../policies/PoliciesPage"
import { StreamPage } from "../stream/StreamPage"
import { StreamsPage } from "../streams/StreamsPage"
import { UsagePage } from "../streams/UsagePage"
import { SubscriptionPage } from "../subscriptions/SubscriptionPage"
import { SubscriptionsPage } from "../subscriptions/SubscriptionsPage"
import { TokensPage } from "../tokens/TokensPage"
import { Empty } from "../ui/Empty"
import { PageHeader } from "../ui/PageHeader"

const ADMIN_VIEWS = ["policies", "cluster"]

/** Shows the page that the URL names. A new page starts with fresh state and takes the focus. */
export function Pages() {
  const route = useRoute()
  const { administer } = useViewer()
  const main = useRef<HTMLElement>(null)
  const key = JSON.stringify([route.view, route.params.name, route.params.id])
  useLayoutEffect(() => {
    main.current?.focus({ preventScroll: true })
    scrollTo(0, 0)
  }, [key])
  return (
    <main key={key} ref={main} tabindex={-1}>
      {!administer && ADMIN_VIEWS.includes(route.view) ? <OperatorsOnly /> : <Page {...route} />}
    </main>
  )
}

function Page({ view, params }: Route) {
  const { prefix = "", name = "", id = "", after } = params
  switch (view) {
    case "":
      return <Home />
    case "streams":
      return (
        <StreamsPage
          prefix={prefix}
          after={after}
          order={params.order === "updated" ? "updated" : undefined}
          anywhere={params.match === "anywhere"}
        />
      )
    case "usage":
      return <UsagePage prefix={prefix} />
    case "policies":
      return <PoliciesPage />
    case "stream":
      return <StreamPage name={name} view={params} />
    case "subscriptions":
      return <SubscriptionsPage prefix={prefix} after={after} />
    case "subscription":
      return <SubscriptionPage id={id} />
    case "tokens":
      return <TokensPage stream={params.stream ?? ""} />
    case "cluster":
      return <ClusterPage />
    default:
      return <NotFound />
  }
}

/** An application's token has no overview, and lands on what it may see. */
function Home() {
  const { administer, grants } = useViewer()
  const onlySubscribes = grantedPaths(grants, "read").length === 0 && grantedPaths(grants, "subscribe").length > 0
  useEffect(() => {
    if (!administer) location.replace(onlySubscribes ? href("subscriptions") : href("streams", { order: "updated" }))
  }, [administer, onlySubscribes])
  return administer ? <OverviewPage /> : null
}

function OperatorsOnly() {
  return (
    <>
      <PageHeader title="For operators" />
      <Empty icon={Lock} title="This page needs the permission administer">
        You can still open the <a href={href("streams")}>streams</a> and{" "}
        <a href={href("subscriptions")}>subscriptions</a> that your grants cover.
      </Empty>
    </>
  )
}

function NotFound() {
  return (
    <>
      <PageHeader title="Not found" />
      <Empty icon={Compass} title="There is no such page">
        Check the address, or go to the <a href={href("")}>overview</a>.
      </Empty>
    </>
  )
}
