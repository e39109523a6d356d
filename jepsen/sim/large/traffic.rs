//! Checks how much each node receives from the others: each store that it lacks once, and the load. The bytes are counted on the links,
//! so that limit does not depend on what nodes report. The copies that they begin are counted in their logs, which also shows a small one
//! that starts over.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use weir_cluster::meta::{MetaState, ReplicaId};

use super::ballast::Ballast;
use super::sample::node_id;
use crate::alarms::{BEGAN_COPY, reactions};
use crate::invariant::{Checked, violated};
use crate::paced::Wire;

/// What a node may receive, in per cent of the payload that it needs.
const PAYLOAD_PERCENT: u64 = 115;

/// How often a node may receive each entry. A leader sends a batch again that is not stored within 2 s and another for each 4 MiB. The
/// batches of a follower that catches up take longer on disks as slow as these.
const SENDS_PER_ENTRY: u64 = 2;

/// Pings, heartbeats, and the usual workload.
const OTHER_BYTES_PER_S: u64 = 8_000;

/// A new leader searches for the end of a follower's log by bisection, and sends eight entries with each of its guesses.
const SEARCH_BYTES_PER_GROUP: u64 = 512 << 10;

/// What may be on its way when a link breaks, and is sent again: a chunk for each of two copies.
const IN_FLIGHT_BYTES: u64 = 2 << 20;

const ONCE: &str = "a copy is not made over and over";

/// An event waits until a node has this much of its copies, in per cent. Starting over then exceeds the limit.
const MIDDLE_PERCENT: u64 = 65;

/// What one node has received.
#[derive(Default)]
struct Receiver {
    /// By sender: the link, and its count at the beginning.
    wires: BTreeMap<usize, (Arc<Wire>, u64)>,
    /// The payload of the stores that it has needed so far.
    copy_bytes: u64,
    /// What it had received when it needed the first of them.
    before_copies_bytes: u64,
}

impl Receiver {
    fn by_sender(&self) -> impl Iterator<Item = (usize, u64)> {
        let wires = self.wires.iter();
        wires.map(|(sender, (wire, before))| (*sender, wire.received_bytes() - before))
    }

    fn received_bytes(&self) -> u64 {
        self.by_sender().map(|(_, bytes)| bytes).sum()
    }
}

/// A copy in progress, by the numbers of its nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Transfer {
    pub(crate) source: usize,
    pub(crate) receiver: usize,
}

/// The traffic since a node has left.
pub(super) struct Traffic {
    began_ms: u64,
    /// The ballast's payload at that time.
    sent_before_bytes: u64,
    receivers: BTreeMap<usize, Receiver>,
    /// The replicas that need no copy, or whose copy is counted.
    counted: BTreeSet<ReplicaId>,
    /// How many of them need a copy.
    copies: u64,
    /// How many copies had begun before.
    begun_before: u64,
    /// How often a copy may begin.
    attempts: u64,
    /// What a node may receive in vain.
    wasted_bytes: u64,
}

impl Traffic {
    /// Begins to count on the links, which are given by sender and receiver. The replicas that exist need no copy.
    pub(super) fn new(
        now_ms: u64,
        wires: BTreeMap<(usize, usize), Arc<Wire>>,
        state: &MetaState,
        ballast: &Ballast,
    ) -> Self {
        let mut receivers: BTreeMap<usize, Receiver> = BTreeMap::new();
        for ((sender, receiver), wire) in wires {
            let before = wire.received_bytes();
            receivers
                .entry(receiver)
                .or_default()
                .wires
                .insert(sender, (wire, before));
        }
        let replicas = state.groups().values().flat_map(|info| &info.replicas);
        Self {
            began_ms: now_ms,
            sent_before_bytes: ballast.sent_bytes(),
            receivers,
            counted: replicas.map(|replica| replica.id).collect(),
            copies: 0,
            begun_before: reactions(BEGAN_COPY),
            attempts: 1,
            wasted_bytes: SEARCH_BYTES_PER_GROUP * state.groups().len() as u64,
        }
    }

    /// Allows a copy for each replica that a node has already.
    pub(super) fn expect_copies(&mut self, state: &MetaState, node: usize) {
        let id = node_id(state, node);
        for replica in state.groups().values().filter_map(|info| info.replica_on(id?)) {
            self.counted.remove(&replica.id);
        }
    }

    /// Allows each copy to start over once.
    pub(super) fn expect_restart(&mut self) {
        self.attempts += 1;
    }

    /// Allows what is on its way to be sent again.
    pub(super) fn expect_broken_connections(&mut self) {
        self.wasted_bytes += IN_FLIGHT_BYTES;
    }

    /// A node that has received most of its copies, and the node that has sent it most.
    pub(super) fn advanced_transfer(&self) -> Option<Transfer> {
        let (receiver, counts) = self.receivers.iter().find(|(_, counts)| {
            let bytes = counts.received_bytes() - counts.before_copies_bytes;
            counts.copy_bytes > 0 && bytes >= counts.copy_bytes * MIDDLE_PERCENT / 100
        })?;
        let (source, _) = counts.by_sender().max_by_key(|(_, bytes)| *bytes)?;
        let receiver = *receiver;
        Some(Transfer { source, receiver })
    }

    pub(super) fn check(&mut self, now_ms: u64, state: &MetaState, ballast: &Ballast) -> Checked {
        self.count_new_replicas(state, ballast);
        let begun = reactions(BEGAN_COPY) - self.begun_before;
        if begun > self.copies * self.attempts {
            return Err(violated(
                ONCE,
                format!("{begun} have begun for {} replicas", self.copies),
            ));
        }
        for (node, receiver) in &self.receivers {
            if receiver.received_bytes() > self.limit_bytes(now_ms, receiver, ballast) {
                let invariant = match receiver.copy_bytes {
                    0 => "a node that needs no copy receives only what it has missed",
                    _ => ONCE,
                };
                return Err(violated(invariant, self.describe_node(now_ms, *node, ballast)));
            }
        }
        Ok(())
    }

    /// What each node has received, and its limit.
    pub(super) fn describe(&self, now_ms: u64, ballast: &Ballast) -> String {
        let nodes = self.receivers.keys();
        Vec::from_iter(nodes.map(|node| self.describe_node(now_ms, *node, ballast))).join("; ")
    }

    fn describe_node(&self, now_ms: u64, node: usize, ballast: &Ballast) -> String {
        let receiver = &self.receivers[&node];
        format!(
            "n{node} has received {} of at most {} bytes, for stores of {} and a load of {}",
            receiver.received_bytes(),
            self.limit_bytes(now_ms, receiver, ballast),
            receiver.copy_bytes,
            ballast.sent_bytes() - self.sent_before_bytes,
        )
    }

    fn limit_bytes(&self, now_ms: u64, receiver: &Receiver, ballast: &Ballast) -> u64 {
        let load_bytes = ballast.sent_bytes() - self.sent_before_bytes;
        let payload_bytes = receiver.copy_bytes * self.attempts + load_bytes * SENDS_PER_ENTRY;
        let other_bytes = (now_ms - self.began_ms).div_ceil(1000) * OTHER_BYTES_PER_S;
        payload_bytes * PAYLOAD_PERCENT / 100 + other_bytes + self.wasted_bytes
    }

    fn count_new_replicas(&mut self, state: &MetaState, ballast: &Ballast) {
        for (node, receiver) in &mut self.receivers {
            let Some(id) = node_id(state, *node) else { continue };
            for (group, info) in state.groups() {
                let mut replicas = info.replicas.iter().copied().chain(info.incoming());
                if replicas.any(|replica| replica.node == id && self.counted.insert(replica.id)) {
                    if receiver.copy_bytes == 0 {
                        receiver.before_copies_bytes = receiver.received_bytes();
                    }
                    self.copies += 1;
                    receiver.copy_bytes += ballast.group_bytes(state, *group);
                }
            }
        }
    }
}
