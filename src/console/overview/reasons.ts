// Why a node refuses a client, by the names of src/http/response/reason.rs.

const REASONS = new Map([
  ["max_requests", "Over its limit of requests per second"],
  ["max_bytes", "Over its limit of bytes per second"],
  ["max_live_reads", "At its limit of live reads"],
  ["max_creates", "Over its limit of creates per minute"],
  ["quota", "A quota is used up"],
  ["bodies", "No memory for its request bodies"],
  ["responses", "No memory for its responses"],
  ["queue", "A queue is full"],
  ["memory", "Too many requests in flight while memory is short"],
])

/** A newer node may have a reason that is not known here. */
export const describeReason = (reason: string): string => REASONS.get(reason) ?? reason
