//! The query for a message boundary outside of the cold tier, and its result.

use std::ops::Range;

use weir_protocol::StreamName;

/// Asks for the first message boundary in a range of a stream from which no byte of the range is tiered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BoundaryQuery {
    /// The stream's name.
    #[prost(string, tag = "1")]
    pub stream: String,
    #[prost(uint64, tag = "2")]
    pub(crate) stream_id: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) from: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) until: u64,
}

impl BoundaryQuery {
    /// A query for these positions of the stream with this name and id.
    #[must_use]
    pub fn new(stream: &StreamName, stream_id: u64, positions: Range<u64>) -> Self {
        Self {
            stream: stream.to_string(),
            stream_id,
            from: positions.start,
            until: positions.end,
        }
    }

    /// The size of its range.
    pub(crate) fn bytes(&self) -> u64 {
        self.until.saturating_sub(self.from)
    }
}

/// The result of a [`BoundaryQuery`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LocalBoundary {
    /// The first such boundary in this store. `None` also if the store is behind, or has another stream of that name.
    #[prost(uint64, optional, tag = "1")]
    pub position: Option<u64>,
    /// The query for a fork's source in another group, which may have an earlier one.
    #[prost(message, optional, tag = "2")]
    pub elsewhere: Option<BoundaryQuery>,
}
