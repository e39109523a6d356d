//! Fixed limits and intervals.

/// The longest id of a subscription, in bytes.
pub const MAX_ID_BYTES: usize = 512;

/// The largest webhook response body that is read, in bytes.
pub const MAX_RESPONSE_BYTES: usize = 64 * 1024;

/// Streams that one subscription may be linked to, whether they were named or match its pattern. A worker subscription has no
/// limit, as it must skip nothing.
pub const MAX_LINKS: usize = 1_000_000;

/// Streams that one webhook, claim or description lists. Those with pending data come first.
pub const MAX_TOLD: usize = 100_000;

/// Streams with pending data that one webhook or claim lists, from cluster version 7 on. The next wake has further ones.
pub const MAX_WAKE_STREAMS: usize = 1000;

/// Subscriptions that one group may have.
pub const MAX_SUBSCRIPTIONS: u64 = 1_000_000;

/// Streams that one request may name.
pub const MAX_STREAMS: usize = 10_000;

/// The maximum length of a pattern, in bytes and in segments.
pub(crate) const MAX_PATTERN_BYTES: usize = 1024;
pub(crate) const MAX_PATTERN_SEGMENTS: usize = 64;

/// The longest description, URL and name of a worker, in bytes.
pub(crate) const MAX_DESCRIPTION_BYTES: usize = 4096;
pub(crate) const MAX_URL_BYTES: usize = 2048;
pub(crate) const MAX_WORKER_BYTES: usize = 512;

/// Names and values of a subscription's webhook headers together, in bytes.
pub(crate) const MAX_HEADER_BYTES: usize = 8192;

/// Fields of one JSON object in a request.
pub(crate) const MAX_FIELDS: usize = 64;

/// The longest JSON string that is decoded, in bytes: every valid value fits, also if all of it is escaped.
pub(crate) const MAX_TEXT_BYTES: usize = 64 * 1024;

/// Mistakes, and warnings, that are reported for one request.
pub(crate) const MAX_LINTS: usize = 8;

/// The allowed and the default lease duration.
pub(crate) const LEASE_MS: std::ops::RangeInclusive<u64> = 1_000..=600_000;
pub(crate) const DEFAULT_LEASE_MS: u64 = 30_000;

/// The initial and the maximum backoff between attempts to deliver a wake.
pub(crate) const FIRST_RETRY_MS: u64 = 1_000;
pub(crate) const LONGEST_RETRY_MS: u64 = 60_000;

/// The delay between a full subscription getting room and the scan for streams that were left out. The scan lists all
/// streams, so it waits for more room to accumulate.
pub(crate) const CATCH_UP_PAUSE_MS: u64 = 60_000;

/// How long the creating node has to find the streams that match the pattern. After that, the subscription's leader does it.
pub(crate) const MATCH_GRACE_MS: u64 = 10_000;

/// Added to the generation on restore: more than the number of wakes during one backup.
pub(crate) const RESTORED_GENERATIONS: u64 = 1_000_000;

/// The distance between the epochs of two leases. A worker needs a greater epoch for each of its writers.
pub(crate) const EPOCHS_PER_LEASE: u64 = 1000;

/// A worker's error is cut to this many characters.
pub(crate) const MAX_ERROR_CHARS: usize = 500;

/// The longest time for which a take waits, in milliseconds.
pub(crate) const MAX_WAIT_MS: u64 = 30_000;
