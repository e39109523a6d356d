// Keeps the projection up to date. Any number of these can run beside its database.
import { onDelete, project } from "./projection.ts"
import { leaseMs, projection, weir } from "./settings.ts"

// A worker that is stopped gives its streams back, so that the next one need not wait for their leases.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => weir.disconnect())

await weir.work(projection, "orders/*", project, { onDelete, leaseMs })
