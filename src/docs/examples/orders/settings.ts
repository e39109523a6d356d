import { Weir } from "weir-client"
import { nodes, token } from "../settings.ts"

export const weir = new Weir({ nodes, token })

/** Names both the subscription and the database, because one remembers what the other has got. */
export const projection = process.env.PROJECTION ?? "totals-1"

export const leaseMs = 1000 * Number(process.env.LEASE_SECONDS ?? 10)
