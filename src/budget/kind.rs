//! The kinds of pools, in the order of a request's way.
//!
//! Two uses need separate pools if one waits while it holds the other, which would deadlock, or if one may be held for long by a
//! party that the other does not depend on. Work waits only for a pool that comes after those that it holds.

/// What a pool is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The connections of a port.
    Connections,
    /// What uploads in progress have added to the buffers of those, before any handler could refuse them.
    Buffers,
    /// Live reads in flight. They last, so they must not take the places of other requests.
    LiveReads,
    /// Other reads in flight. Their clients may stall them, so they must not take the places of writes.
    Reads,
    /// Writes and keep-alives in flight.
    Writes,
    /// The bodies of requests.
    Bodies,
    /// Large JSON bodies while they are parsed. They wait for this with their bodies.
    Parsing,
    /// Appends that wait for their commits. They are limited by the time that they take, and not by memory.
    Appends,
    /// The search for a fork's offset, which reads through the next two meanwhile.
    ForkOffsets,
    /// The chains of forks that reads follow. They wait for working memory meanwhile.
    ForkChains,
    /// Large messages, lists and subscriptions while they are read.
    Working,
    /// Large writes on their way to the replicas. A group without a leader holds them, which must not stop reads.
    LargeWrites,
    /// The writes or the forwarded reads that wait for one group. A group without a leader fills only its own queues.
    GroupQueue,
    /// Responses that are not sent yet.
    Responses,
    /// Compressors, and the pieces of large SSE events. Both make do with what is free, so they must get no response refused.
    Encoders,
    /// The bodies of webhooks, whose receivers may take minutes.
    Webhooks,
    /// Look-ups of the hosts of webhooks. Each takes a thread.
    Lookups,
}

impl Kind {
    /// An amount, as the log shows it. `None` for the queues, whose requests are already counted.
    pub(crate) fn describe(self, amount: u64) -> Option<String> {
        let bytes = |what: &str| format!("{:.1} MiB of {what}", amount as f64 / f64::from(1 << 20));
        Some(match self {
            Self::Connections => format!("{amount} connections"),
            Self::Buffers => bytes("upload buffers"),
            Self::LiveReads => format!("{amount} live reads"),
            Self::Reads => format!("{amount} reads"),
            Self::Writes => format!("{amount} writes"),
            Self::Bodies => bytes("bodies"),
            Self::Parsing => bytes("parsed JSON"),
            Self::ForkOffsets => bytes("fork searches"),
            Self::ForkChains => bytes("fork chains"),
            Self::Working => bytes("large reads"),
            Self::LargeWrites => bytes("large writes"),
            Self::Responses => bytes("responses"),
            Self::Encoders => bytes("encoders"),
            Self::Webhooks => bytes("webhooks"),
            Self::Appends | Self::GroupQueue | Self::Lookups => return None,
        })
    }

    /// The usual memory of one unit, in bytes.
    #[must_use]
    pub const fn unit_bytes(self) -> u64 {
        match self {
            Self::Connections => 24 * 1024,
            Self::LiveReads | Self::Reads | Self::Writes => 6 * 1024,
            _ => 1,
        }
    }
}
