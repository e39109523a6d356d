import type { Tier } from "../api/cluster"
import { formatBytes, formatCount, plural } from "../lib/format"
import { Facts } from "../ui/Facts"

export function ColdTier({ tier }: { tier: Tier }) {
  return (
    <>
      <div class="spread">
        <h2>Cold tier</h2>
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
          "Requests per GiB": tier.requests_per_gib === null ? "–" : formatCount(tier.requests_per_gib),
        }}
      />
    </>
  )
}
