//! Looks for other clusters at this one's addresses. `history/neighbours` decides what follows.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use weir_consensus::raft::rest;
use weir_meta::MetaState;
use weir_proto::control::{HelloReply, Tenure};

use super::{Recoverer, RecoveryError};
use crate::control::{in_use, is_majority};
use crate::history::{Facts, Neighbour, Relation, relation};
use crate::limits::PING_INTERVAL;

impl Recoverer {
    /// Keeps track of how long the cluster has been working.
    pub(super) async fn witness_majority(self: Arc<Self>) {
        let reachability = self.discovery.peers.reachability();
        loop {
            let has_majority = is_majority(&self.meta, &|node| reachability.responds(node));
            self.standing().note_majority(has_majority);
            rest(PING_INTERVAL).await;
        }
    }

    /// Looks at the addresses of silent members. A node of another cluster refuses pings, so it counts as silent.
    pub(super) async fn keep_lookout(self: Arc<Self>) {
        let reachability = self.discovery.peers.reachability();
        loop {
            rest(PING_INTERVAL).await;
            self.look(|node| !reachability.responds(node)).await;
        }
    }

    /// Looks at the addresses of all members. A node does that before it opens its replicas.
    pub(crate) async fn look_around(&self) {
        self.look(|_| true).await;
        self.standing().save().await;
    }

    /// Fails if a recovery would make this cluster serve beside its successor.
    pub(super) async fn check_successor(&self) -> Result<(), RecoveryError> {
        if !self.standing().neighbours().is_empty() {
            // The operator may just have stopped it.
            self.look_around().await;
        }
        let mut neighbours = self.standing().neighbours().into_iter();
        match neighbours.find(|neighbour| neighbour.relation == Relation::Successor) {
            None => Ok(()),
            Some(successor) => Err(RecoveryError::Refused(format!(
                "a restored cluster has replaced this one, and runs at {}. If the restore was a mistake, stop its \
                 nodes first. To access this node's writes, add --as-copy",
                successor.addresses.join(", ")
            ))),
        }
    }

    async fn look(&self, is_suspect: impl Fn(u64) -> bool) {
        let _looking = self.looking.lock().await;
        let state = self.state();
        let standing = self.standing();
        let others = Vec::from_iter(in_use(&state).filter(|(node, _)| *node != self.discovery.node.0));
        let addresses = BTreeSet::from_iter(others.iter().map(|(_, address)| address.clone()));
        let last = standing.neighbours();
        let mut suspects = &self.former_addresses(&last) - &addresses;
        for (node, address) in others {
            if is_suspect(node) {
                suspects.insert(address);
            }
        }
        let mut strangers = self.visit(&suspects).await;
        strangers.retain(|hello| self.is_stranger(hello, &state));
        let mut clusters = BTreeSet::from_iter(strangers.iter().map(|hello| hello.cluster.clone()));
        clusters.extend(standing.verdict().and_then(|verdict| verdict.successor));
        let mut members = Vec::new();
        if !clusters.is_empty() {
            members = self.visit(&addresses).await;
            members.retain(|hello| hello.cluster == self.discovery.cluster);
        }
        let own = self.tenure();
        let mut neighbours = Vec::new();
        for cluster in clusters {
            let nodes = strangers.iter().filter(|hello| hello.cluster == cluster);
            let (occupants, outsiders) = nodes
                .clone()
                .partition(|hello| addresses.contains(&hello.peer_address.to_ascii_lowercase()));
            let known = last.iter().find(|known| known.cluster == cluster);
            let facts = Facts {
                cluster: &self.discovery.cluster,
                own: &own,
                size: addresses.len() + 1,
                members: &members,
                other: &cluster,
                occupants,
                outsiders,
                last: known.map(|known| known.relation),
            };
            neighbours.push(Neighbour {
                relation: relation(&facts),
                addresses: nodes.map(|hello| hello.peer_address.clone()).collect(),
                cluster,
            });
        }
        standing.meet(neighbours, state.history());
    }

    fn tenure(&self) -> Tenure {
        self.standing().tenure(self.manager.context().time.system_time())
    }

    /// Where a restored node may find the cluster that had its address before.
    fn former_addresses(&self, last: &[Neighbour]) -> BTreeSet<String> {
        if !self.tenure().is_restored {
            return BTreeSet::new();
        }
        let mut addresses = self.standing().take_visitors();
        addresses.extend(self.discovery.listed.iter().cloned());
        addresses.extend(last.iter().flat_map(|neighbour| neighbour.addresses.clone()));
        addresses.remove(&self.standing().address());
        addresses.iter().map(|address| address.to_ascii_lowercase()).collect()
    }

    /// The nodes that have these addresses as their own. A stale DNS record may lead to any other node.
    async fn visit(&self, addresses: &BTreeSet<String>) -> Vec<HelloReply> {
        let calls = addresses.iter().map(|address| async move {
            let hello = self.discovery.call_with(&self.anonymous, address).await.ok()?;
            hello.peer_address.eq_ignore_ascii_case(address).then_some(hello)
        });
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// The members of a copy take their new id one after the other, and are no strangers meanwhile.
    fn is_stranger(&self, hello: &HelloReply, state: &MetaState) -> bool {
        let is_known = hello.uuid.parse().is_ok_and(|uuid| state.node_by_uuid(uuid).is_some());
        !is_known && !hello.cluster.is_empty() && hello.cluster != self.discovery.cluster
    }
}
