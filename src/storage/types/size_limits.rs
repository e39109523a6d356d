//! Limits on the size of a store and of its streams.

use weir_protocol::{Fault, StreamName};

/// How many bytes of messages a store takes. The default has no limits.
///
/// A stream counts with its own messages: without those that it has inherited, and with those that it keeps only for its forks. A
/// JSON message has one more byte. A write beyond a limit is refused whole, with [`Fault::QuotaExceeded`]. Its
/// `prefix` is `/` if the write is beyond the total, and otherwise the stream's name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The limit for all streams together.
    pub total_bytes: Option<u64>,
    /// The limit for each stream.
    pub stream_bytes: Option<u64>,
}

impl Limits {
    /// Limits for all streams together, and for each.
    #[must_use]
    pub fn new(total_bytes: u64, stream_bytes: u64) -> Self {
        Self {
            total_bytes: Some(total_bytes),
            stream_bytes: Some(stream_bytes),
        }
    }
}

/// A store's limits, and how much of them it uses. A batch brings it along, as the rules read no configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Allowance {
    pub(crate) limits: Limits,
    pub(crate) stored_bytes: u64,
}

impl Allowance {
    /// Fails unless a stream of `stream_bytes` may grow by `added_bytes`. A store beyond its limits still takes a close.
    pub(crate) fn check(self, name: &StreamName, stream_bytes: u64, added_bytes: u64) -> Result<(), Fault> {
        let uses = [
            ("/", self.limits.total_bytes, self.stored_bytes),
            (name.as_str(), self.limits.stream_bytes, stream_bytes),
        ];
        for (prefix, limit, used_bytes) in uses {
            if let Some(limit) = limit
                && added_bytes > limit.saturating_sub(used_bytes)
            {
                let prefix = prefix.to_owned();
                return Err(Fault::QuotaExceeded {
                    prefix,
                    limit,
                    unit: "bytes",
                });
            }
        }
        Ok(())
    }
}
