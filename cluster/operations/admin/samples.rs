//! Load samples and warnings. The server records them on each node, and can read all of them on any node.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::{AdminInputs, Control};
use crate::base::recent::{Entry, Query};
use crate::control::in_use;
use crate::replication::replicas::ReplicaManager;

const TOPIC: &str = "samples";
const REFUSALS_TOPIC: &str = "refusals";
const WARNINGS_TOPIC: &str = "warnings";

/// What the server measures on each node: the last hour of its load, its warnings, and the clients that it refuses.
pub struct Samples {
    control: Arc<Control>,
    manager: Arc<ReplicaManager>,
}

impl Samples {
    pub(super) fn new(inputs: &AdminInputs, control: &Arc<Control>) -> Arc<Self> {
        Arc::new(Self {
            control: Arc::clone(control),
            manager: Arc::clone(&inputs.manager),
        })
    }

    /// The time of day that the nodes agree on, in milliseconds.
    #[must_use]
    pub fn time_of_day_ms(&self) -> u64 {
        self.manager.context().time.wall().as_millis()
    }

    /// Stores a sample with its time of day in milliseconds. Only the last `kept` samples are retained.
    pub fn record_sample(&self, at: u64, value: Bytes, kept: usize) {
        self.manager
            .context()
            .recent
            .push(TOPIC.to_owned(), Entry { at, value }, kept);
    }

    /// The samples after a time, by node. A node that does not respond has `None`.
    pub async fn gather(&self, after: u64) -> BTreeMap<u64, Option<Vec<(u64, Bytes)>>> {
        let nodes = Vec::from_iter(in_use(&self.control.state()).map(|(node, _)| node));
        let topic = TOPIC.to_owned();
        let mut responses = self
            .manager
            .context()
            .gather(nodes.clone(), &Query { topic, after })
            .await;
        let pairs = |entries: Vec<Entry>| entries.into_iter().map(|entry| (entry.at, entry.value)).collect();
        nodes
            .into_iter()
            .map(|node| (node, responses.remove(&node).map(pairs)))
            .collect()
    }

    /// Replaces the warnings of this node's process, such as about its certificates. Each is one line.
    pub fn publish_warnings(&self, warnings: &[String]) {
        let entry = Entry {
            at: self.time_of_day_ms(),
            value: warnings.join("\n").into(),
        };
        self.manager.context().recent.push(WARNINGS_TOPIC.to_owned(), entry, 1);
    }

    /// Replaces this node's report of the clients that it refuses.
    pub fn publish_refusals(&self, report: Bytes) {
        let entry = Entry {
            at: self.time_of_day_ms(),
            value: report,
        };
        self.manager.context().recent.push(REFUSALS_TOPIC.to_owned(), entry, 1);
    }

    /// The reports that responding nodes have published last, by node.
    pub async fn published_refusals(&self) -> Vec<(u64, Bytes)> {
        let nodes = Vec::from_iter(in_use(&self.control.state()).map(|(node, _)| node));
        let topic = REFUSALS_TOPIC.to_owned();
        let by_node = self.manager.context().gather(nodes, &Query { topic, after: 0 }).await;
        let last = |(node, mut entries): (u64, Vec<Entry>)| Some((node, entries.pop()?.value));
        by_node.into_iter().filter_map(last).collect()
    }

    /// The warnings that all responding nodes have published last, each with the name of its node.
    pub async fn published_warnings(&self) -> Vec<String> {
        let nodes = Vec::from_iter(in_use(&self.control.state()).map(|(node, _)| node));
        let query = Query {
            topic: WARNINGS_TOPIC.to_owned(),
            after: 0,
        };
        let mut warnings = Vec::new();
        for (node, entries) in self.manager.context().gather(nodes, &query).await {
            for entry in entries {
                let text = String::from_utf8_lossy(&entry.value);
                warnings.extend(text.lines().map(|warning| format!("node {node}: {warning}")));
            }
        }
        warnings
    }
}
