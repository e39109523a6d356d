//! Looks for other clusters at this one's addresses. `history/neighbours` decides what follows.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::join_all;
use weir_consensus::raft::rest;
use weir_meta::MetaState;
use weir_proto::control::{HelloReply, Tenure};

use super::{Recoverer, RecoveryError};
use crate::base::history::{Facts, Neighbour, Relation, relation};
use crate::base::limits::PING_INTERVAL;
use crate::control::{VISIT_TIME, in_use, is_majority};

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

    /// Looks at the members' addresses while one is silent. A node of another cluster refuses pings, so it counts as silent.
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
        let is_open = |neighbour: &Neighbour| matches!(neighbour.relation, Relation::Stranger | Relation::Undecided);
        if self.standing().neighbours().iter().any(is_open) {
            // It may not have called here yet, or was just recovered and has yet to note that it works.
            tokio::time::sleep(VISIT_TIME).await;
            self.look(|_| true).await;
        }
        self.standing().save().await;
    }

    /// Fails if a recovery would make this cluster serve beside one that it has lost to.
    pub(super) async fn check_neighbours(&self) -> Result<(), RecoveryError> {
        if !self.standing().neighbours().is_empty() {
            // The operator may just have stopped it.
            self.look(|_| true).await;
        }
        for neighbour in self.standing().neighbours() {
            let addresses = neighbour.addresses.join(", ");
            let reason = match neighbour.relation {
                Relation::Successor => format!(
                    "a restored cluster has replaced this one, and runs at {addresses}. If the restore was a mistake, \
                     stop its nodes first. To save this node's writes, make a backup with --survivors"
                ),
                Relation::Incumbent => format!(
                    "the cluster that had this node's address runs at {addresses}. To replace it, stop its nodes first"
                ),
                Relation::Intruder
                | Relation::Waiting
                | Relation::Stopped
                | Relation::Undecided
                | Relation::Stranger => continue,
            };
            return Err(RecoveryError::Refused(reason));
        }
        Ok(())
    }

    async fn look(&self, is_suspect: impl Fn(u64) -> bool) {
        let mut was_whole = self.looking.lock().await;
        let state = self.state();
        let standing = self.standing();
        let began = self.manager.context().time.system_time();
        if state
            .cluster()
            .is_some_and(|cluster| cluster.id.to_string() != self.discovery.cluster)
        {
            // It has become a copy, and is about to restart. It must not renew the original's claim.
            return;
        }
        standing.arrive(&self.discovery.cluster, began, true);
        let own = HelloReply {
            tenure: Some(standing.tenure(began)),
            ..HelloReply::default()
        };
        let others = Vec::from_iter(in_use(&state).filter(|(node, _)| *node != self.discovery.node.0));
        let mut addresses = BTreeSet::from_iter(others.iter().map(|(_, address)| address.clone()));
        let is_settled = *was_whole && !others.iter().any(|(node, _)| is_suspect(*node));
        let mut suspects = &self.former_addresses() - &addresses;
        if !is_settled {
            suspects.extend(addresses.iter().cloned());
        }
        let responses = self.visit(&suspects).await.into_iter();
        let (members, mut strangers): (Vec<_>, Vec<_>) =
            responses.partition(|hello| hello.cluster == self.discovery.cluster);
        let takes_part = |node: u64| members.iter().any(|hello| hello.node == node && !hello.is_isolated);
        let is_whole = standing.refusal().is_none() && (is_settled || others.iter().all(|(node, _)| takes_part(*node)));
        if is_whole && !is_settled {
            standing.confirm(began);
        }
        *was_whole = is_whole;
        // A member that has stopped shows where to look. Each node judges for itself.
        let stopped = members.iter().filter(|hello| hello.is_isolated);
        let leads = stopped
            .flat_map(|hello| &hello.tenure)
            .flat_map(|tenure| tenure.met_at.clone());
        strangers.extend(self.visit(&(&BTreeSet::from_iter(leads) - &suspects)).await);
        strangers.retain(|hello| self.is_stranger(hello, &state));
        addresses.insert(standing.address().to_ascii_lowercase());
        let mut neighbours = Vec::new();
        for cluster in BTreeSet::from_iter(strangers.iter().map(|hello| &hello.cluster)) {
            let facts = Facts {
                addresses: &addresses,
                own: members.iter().chain([&own]).collect(),
                other: strangers.iter().filter(|hello| hello.cluster == *cluster).collect(),
            };
            let relation = relation(&facts);
            if relation == Relation::Intruder && self.tenure().working_ms > 0 {
                // The intruder may not know where to ask the member that was the witness.
                standing.confirm(began);
            }
            neighbours.push(Neighbour {
                cluster: cluster.clone(),
                addresses: facts.other.iter().map(|hello| hello.peer_address.clone()).collect(),
                relation,
            });
        }
        standing.meet(neighbours, state.history());
    }

    fn tenure(&self) -> Tenure {
        self.standing().tenure(self.manager.context().time.system_time())
    }

    /// Where a restored or a sole node may find the cluster that had its address before.
    fn former_addresses(&self) -> BTreeSet<String> {
        if !self.tenure().is_restored && in_use(&self.state()).count() > 1 {
            return BTreeSet::new();
        }
        let mut addresses = self.standing().take_leads();
        addresses.extend(self.discovery.listed.iter().cloned());
        addresses.remove(&self.standing().address());
        addresses.iter().map(|address| address.to_ascii_lowercase()).collect()
    }

    /// The nodes that respond, by address. A stale DNS record may lead to any node, so behind a name its own word counts.
    pub(super) async fn visit(&self, addresses: &BTreeSet<String>) -> Vec<HelloReply> {
        let calls = addresses.iter().map(|address| async move {
            let mut hello = self.discovery.call_with(&self.anonymous, address).await.ok()?;
            if address.parse::<SocketAddr>().is_ok() || address.starts_with("localhost:") {
                hello.peer_address.clone_from(address);
            }
            Some((hello.peer_address.clone(), hello))
        });
        let responses = join_all(calls).await.into_iter().flatten();
        BTreeMap::from_iter(responses).into_values().collect()
    }

    /// The members of a copy take their new id one after the other, and are no strangers meanwhile.
    fn is_stranger(&self, hello: &HelloReply, state: &MetaState) -> bool {
        let is_known = hello.uuid.parse().is_ok_and(|uuid| state.node_by_uuid(uuid).is_some());
        !is_known && !hello.cluster.is_empty() && hello.cluster != self.discovery.cluster
    }
}
