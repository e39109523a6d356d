//! Samples of each node's load, which the server takes and reads.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Admin;
use crate::control::in_use;
use crate::recent::{Entry, Query};

const TOPIC: &str = "samples";

impl Admin {
    /// The time of day that the nodes agree on, in milliseconds.
    #[must_use]
    pub fn time_of_day_ms(&self) -> u64 {
        self.manager.context().time.wall().as_millis()
    }

    /// Keeps a sample with its time of day in milliseconds, until `kept` more have followed.
    pub fn record_sample(&self, at: u64, value: Bytes, kept: usize) {
        (self.manager.context().recent).push(TOPIC.to_owned(), Entry { at, value }, kept);
    }

    /// The samples after a time, by node. A node that does not respond has `None`.
    pub async fn samples(&self, after: u64) -> BTreeMap<u64, Option<Vec<(u64, Bytes)>>> {
        let nodes = Vec::from_iter(in_use(&self.state()).map(|(node, _)| node));
        let topic = TOPIC.to_owned();
        let mut found = self
            .manager
            .context()
            .gather(nodes.clone(), &Query { topic, after })
            .await;
        let pairs = |entries: Vec<Entry>| entries.into_iter().map(|entry| (entry.at, entry.value)).collect();
        nodes
            .into_iter()
            .map(|node| (node, found.remove(&node).map(pairs)))
            .collect()
    }
}
