import { type Cluster, respondingNodes, type Tier } from "../api/cluster"
import { formatBytes, formatCount, plural } from "../lib/format"
import { Facts } from "../ui/Facts"
import { Coverage } from "./Coverage"

export function ColdTier({ tier, cluster }: { tier: Tier; cluster: Cluster }) {
  // Any replica reports the sizes of its group, but each node counts its own requests.
  const requests = tier.requests_per_gib !== null && (
    <div class="row">
      {formatCount(tier.requests_per_gib)}
      <Coverage counted={respondingNodes(cluster)} total={cluster.nodes.length} noun="node" />
    </div>
  )
  return (
    <>
      <div class="spread">
        <div class="row">
          <h2>Cold tier</h2>
          <Coverage counted={tier.groups} total={cluster.groups} noun="group" />
        </div>
        <small>
          {tier.url || "No node has a tier_url"}
          {tier.recalling_groups > 0 && ", being recalled"}
        </small>
      </div>
      <Facts
        layout="tiles"
        facts={{
          "Local, per replica": formatBytes(tier.local_bytes),
          Tiered: formatBytes(tier.tiered_bytes),
          [`In ${plural(tier.objects, "object")}`]: formatBytes(tier.object_bytes),
          "Requests per GiB": requests || "–",
        }}
      />
    </>
  )
}
