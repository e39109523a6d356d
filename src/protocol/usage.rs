//! What the streams below a prefix store. This is Weir's own extension of the protocol.

/// How many streams a list by last update, or a client's usage, may read.
pub const MAX_SCANNED_STREAMS: u64 = 100_000;

/// The streams at and below a path.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PrefixUsage {
    /// The stored bytes of these streams.
    pub bytes: u64,
    /// The number of streams, including those that are kept only for their forks.
    pub streams: u64,
    /// The path's quota of bytes.
    pub max_bytes: Option<u64>,
    /// The path's quota of streams.
    pub max_streams: Option<u64>,
    /// The paths that are one segment longer and have streams below them, each with their bytes and number.
    pub prefixes: Vec<(String, u64, u64)>,
    /// Whether `prefixes` is incomplete.
    pub truncated: bool,
}
