//! A subscription's configuration, normalised: two requests for the same subscription become equal.

use std::collections::BTreeMap;

use crate::glob::Glob;
use crate::headers::Headers;
use crate::request::Lints;

/// A subscription's configuration. Links that are added or removed later do not change it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Config {
    /// Where wakes are posted. Without it, wakes are announced in `wake_stream`.
    #[prost(string, optional, tag = "1")]
    pub webhook_url: Option<String>,
    /// The stream that gets wake events.
    #[prost(string, optional, tag = "2")]
    pub wake_stream: Option<String>,
    /// As the client wrote it, without slashes at its ends.
    #[prost(string, optional, tag = "3")]
    pub pattern: Option<String>,
    /// Stream names, sorted and unique.
    #[prost(string, repeated, tag = "4")]
    pub streams: Vec<String>,
    /// How long a lease lasts without a heartbeat, in milliseconds.
    #[prost(uint64, tag = "5")]
    pub lease_ttl_ms: u64,
    /// Free text.
    #[prost(string, optional, tag = "6")]
    pub description: Option<String>,
    /// See [`crate::StreamPositions::spellings`]. Links keep them, so a stored configuration has none.
    #[prost(btree_map = "string, string", tag = "7")]
    pub spellings: BTreeMap<String, String>,
    /// Whether wakes name only the streams with pending data. This and the headers need cluster version 5.
    #[prost(bool, tag = "8")]
    pub pending_only: bool,
    /// Sent with every webhook. Never empty.
    #[prost(message, optional, tag = "9")]
    pub webhook_headers: Option<Headers>,
    /// Findings about the request that this was parsed from. A stored configuration has none.
    #[prost(message, optional, boxed, tag = "10")]
    pub lints: Option<Box<Lints>>,
    /// Whether streams are leased one by one: see [`crate::Queue`]. This and the next field need cluster version 11.
    #[prost(bool, tag = "11")]
    pub is_worker: bool,
    /// Whether the messages that a stream has when it is linked are pending.
    #[prost(bool, tag = "12")]
    pub from_start: bool,
}

/// A resource that a subscription accesses. Its owner needs permission for it; otherwise the subscription could reveal
/// or write to streams that the owner cannot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reach {
    /// The subscription.
    Itself,
    /// A stream. Workers learn its name and tail.
    Stream(String),
    /// All streams at and below a path.
    Below(String),
    /// The stream to which events are appended.
    WakeStream(String),
}

impl Config {
    /// Whether wakes are posted to a URL.
    #[must_use]
    pub fn is_webhook(&self) -> bool {
        self.webhook_url.is_some()
    }

    /// The name of its type.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match (self.is_worker, self.is_webhook()) {
            (true, _) => "worker",
            (false, true) => "webhook",
            (false, false) => "pull-wake",
        }
    }

    /// The resources that a subscription with this configuration accesses.
    #[must_use]
    pub fn reach(&self) -> Vec<Reach> {
        // A pattern that cannot be parsed is assumed to match everything.
        let below = if self.pattern.is_some() {
            let prefix = self.glob().map(|glob| glob.prefix()).unwrap_or_default();
            Some(Reach::Below(prefix))
        } else {
            None
        };
        let streams = self.streams.iter().cloned().map(Reach::Stream);
        let wake_stream = self.wake_stream.clone().map(Reach::WakeStream);
        [Reach::Itself]
            .into_iter()
            .chain(streams)
            .chain(below)
            .chain(wake_stream)
            .collect()
    }

    /// The pattern, parsed.
    #[must_use]
    pub fn glob(&self) -> Option<Glob> {
        self.pattern.as_deref().and_then(|pattern| Glob::parse(pattern).ok())
    }
}
