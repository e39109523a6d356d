//! Short histories that each node keeps in memory, and that any node can gather: samples of its load, and the responses to its
//! webhooks. They are lost in a restart.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use prost::Message as _;
use weir_consensus::peer::{Address, Method, Peers, TrafficClass};

use crate::base::limits::SURVEY_TIMEOUT;

/// Beyond this many topics, the least recently updated half is evicted.
const MAX_TOPICS: usize = 4096;

/// Something that happened at a time of day, in milliseconds.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) at: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
}

#[derive(prost::Message)]
pub(crate) struct Query {
    #[prost(string, tag = "1")]
    pub(crate) topic: String,
    #[prost(uint64, tag = "2")]
    pub(crate) after: u64,
}

#[derive(prost::Message)]
pub(crate) struct Entries {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Entry>,
}

#[derive(Default)]
pub(crate) struct Recent(Mutex<BTreeMap<String, VecDeque<Entry>>>);

impl Recent {
    /// Adds an entry to a topic that keeps the last `kept`.
    pub(crate) fn push(&self, topic: String, entry: Entry, kept: usize) {
        let mut topics = self.0.lock();
        let entries = topics.entry(topic).or_default();
        entries.push_back(entry);
        entries.drain(..entries.len().saturating_sub(kept));
        if topics.len() > MAX_TOPICS {
            // Long histories are evicted last, as they take long to rebuild.
            let rank = |entries: &VecDeque<Entry>| (entries.len() > kept, entries.back().map(|last| last.at));
            let mut ranks = Vec::from_iter(topics.values().map(rank));
            let (_, median, _) = ranks.select_nth_unstable(MAX_TOPICS / 2);
            topics.retain(|_, entries| rank(entries) > *median);
        }
    }

    pub(crate) fn find(&self, query: &Query) -> Entries {
        let topics = self.0.lock();
        let entries = topics.get(&query.topic).into_iter().flatten();
        Entries {
            entries: entries.filter(|entry| entry.at > query.after).cloned().collect(),
        }
    }

    /// The entries of this node, and of those `others` that respond, by node.
    pub(crate) async fn gather(
        &self,
        peers: &Peers,
        this_node: u64,
        others: Vec<u64>,
        query: &Query,
    ) -> BTreeMap<u64, Vec<Entry>> {
        let is_reachable_peer = |node: &u64| *node != this_node && !peers.reachability().is_silent(*node);
        let calls = others.into_iter().filter(is_reachable_peer).map(|node| async move {
            let address = Address::of_node(node);
            let body = query.encode_to_vec().into();
            let call = peers.call(address, TrafficClass::Control, Method::Recent, body, SURVEY_TIMEOUT);
            let response = call.await.ok()?;
            let decoded = Entries::decode(response).ok()?;
            Some((node, decoded.entries))
        });
        let replies = join_all(Vec::from_iter(calls)).await.into_iter().flatten();
        replies.chain([(this_node, self.find(query).entries)]).collect()
    }
}
