//! Sizes and times that nobody may set.

/// The longest id of a subscription, in bytes.
pub const MAX_ID_BYTES: usize = 512;

/// How much of a webhook's answer is read, in bytes.
pub const MAX_RESPONSE_BYTES: usize = 64 * 1024;

/// Streams that one subscription may be linked to, whether they were named or match its pattern.
pub const MAX_LINKS: usize = 1_000_000;

/// Streams that one webhook, claim or description names. Those with news come first.
pub const MAX_TOLD: usize = 100_000;

/// Subscriptions that one group may have.
pub const MAX_SUBSCRIPTIONS: u64 = 1_000_000;

/// Streams that one request may name.
pub const MAX_STREAMS: usize = 10_000;

/// The longest pattern, in bytes, and its most segments.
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

/// How long a lease may be, and is when nobody says.
pub(crate) const LEASE_MS: std::ops::RangeInclusive<u64> = 1_000..=600_000;
pub(crate) const DEFAULT_LEASE_MS: u64 = 30_000;

/// The first and the longest pause between two attempts to deliver a wake.
pub(crate) const FIRST_RETRY_MS: u64 = 1_000;
pub(crate) const LONGEST_RETRY_MS: u64 = 60_000;

/// How long a subscription that has room again waits for more of it before its leader looks for streams that were left out:
/// that takes a look at all streams.
pub(crate) const CATCH_UP_PAUSE_MS: u64 = 60_000;

/// How long the creating node has to find the streams that match the pattern. After that, the subscription's leader does it.
pub(crate) const MATCH_GRACE_MS: u64 = 10_000;

/// More wakes than a subscription has while a backup is written.
pub(crate) const RESTORED_GENERATIONS: u64 = 1_000_000;
