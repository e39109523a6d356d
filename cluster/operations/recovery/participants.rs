//! Which nodes take part in a recovery, and what forbids one.

use std::collections::{BTreeMap, BTreeSet};

use weir_consensus::limits::PAST_RECONNECT_PAUSE;
use weir_meta::{MetaState, NodeState, is_later};
use weir_proto::control as pb;
use weir_protocol::feature::OLDEST_SERVED_VERSION;

use super::{Recoverer, RecoveryError, RecoveryRequest};
use crate::control::HelloResult;

/// Who responds at the known addresses.
#[derive(Debug, Default)]
pub(super) struct Participants {
    /// The other survivors' addresses, by node.
    pub(super) others: BTreeMap<u64, String>,
    pub(super) notes: BTreeSet<String>,
}

impl Recoverer {
    /// Calls all known addresses, and those in `more`. A copy leaves out the nodes that were recovered without it.
    pub(super) async fn find_participants(
        &self,
        more: BTreeSet<String>,
        request: &RecoveryRequest,
    ) -> Result<Participants, RecoveryError> {
        // A link repeats its last error until it reconnects, and a node may have come back since that error.
        tokio::time::sleep(PAST_RECONNECT_PAUSE).await;
        let responses: BTreeMap<String, HelloResult> = self.discovery.call_all_and(more).await;
        // Other certificates are one way to cut a copy off from its original.
        if !request.as_copy {
            self.check_tls(&responses, &request.lost_nodes).await?;
        }
        let state = self.state();
        if state.cluster_version() < OLDEST_SERVED_VERSION {
            self.check_releases(&responses).await?;
        }
        let mut call = Participants::default();
        let mut survivors: BTreeMap<u64, &pb::HelloReply> = BTreeMap::new();
        for (address, hello) in &responses {
            let Ok(hello) = hello else { continue };
            match self.classify(hello, &state) {
                Caller::Own | Caller::Stranger => {}
                Caller::Survivor => {
                    let first = *survivors.entry(hello.node).or_insert(hello);
                    if first.process != hello.process {
                        return Err(RecoveryError::Refused(format!(
                            "node {} runs at {} and at {}: one directory is a copy of the other. Stop the copy first",
                            hello.node, first.peer_address, hello.peer_address
                        )));
                    }
                    let known = call.others.entry(hello.node).or_insert_with(|| address.clone());
                    // Another address may be that of a service, which leads to any node.
                    if hello.peer_address == *address {
                        known.clone_from(address);
                    }
                }
                Caller::Absent(note) => {
                    call.notes.insert(format!("the node at {} {note}", hello.peer_address));
                }
                Caller::Rival(_) if request.as_copy => {}
                Caller::Rival(reason) | Caller::Obstacle(reason) => {
                    return Err(RecoveryError::Refused(format!("the node at {address} {reason}")));
                }
            }
        }
        Ok(call)
    }

    /// Refuses to count a node as lost that only TLS separates from this one, unless the operator has named it.
    async fn check_tls(&self, responses: &BTreeMap<String, HelloResult>, lost: &[u64]) -> Result<(), RecoveryError> {
        let failures = self.discovery.tls_failures(responses).await;
        match failures.into_iter().find(|(node, _)| !lost.contains(&node.0)) {
            None => Ok(()),
            Some((node, address)) => Err(RecoveryError::Refused(format!(
                "node {node} is not lost: it responds at {address}, but with another peer_tls or an unusable certificate. The logs \
                 say what fails. If another program has that address by now, name the lost nodes with --lost"
            ))),
        }
    }

    /// Refuses to count a node as lost whose release is too old to talk to this one. It responds only to a stranger.
    async fn check_releases(&self, responses: &BTreeMap<String, HelloResult>) -> Result<(), RecoveryError> {
        let failed = responses.iter().filter(|(_, hello)| hello.is_err());
        let strangers = self.visit(&failed.map(|(address, _)| address.clone()).collect()).await;
        let is_too_old = |hello: &&pb::HelloReply| {
            hello.cluster == self.discovery.cluster && hello.newest_version < OLDEST_SERVED_VERSION
        };
        match strangers.iter().find(is_too_old) {
            None => Ok(()),
            Some(hello) => Err(RecoveryError::Refused(format!(
                "the node at {} is not lost, but runs a release of Weir that is too old: upgrade it first",
                hello.peer_address
            ))),
        }
    }

    fn classify(&self, hello: &pb::HelloReply, state: &MetaState) -> Caller {
        let discovery = &self.discovery;
        let info = hello.uuid.parse().ok().and_then(|uuid| state.node_by_uuid(uuid));
        let is_removed = info.is_some_and(|(_, info)| info.state == NodeState::Removed);
        let own = state.history();
        let theirs = hello.history.unwrap_or(own);
        if hello.cluster.is_empty() {
            Caller::Absent("has an empty data directory, and joins after the recovery")
        } else if hello.cluster != discovery.cluster {
            Caller::Stranger
        } else if hello.process == discovery.process.id {
            Caller::Own
        } else if hello.uuid == discovery.uuid.to_string() {
            // The other nodes that respond may then be the original's.
            Caller::Obstacle(
                "has the same identity as this node, so one of the two is a copy. Disconnect the copy from the \
                 original cluster first",
            )
        } else if is_later(theirs, own) {
            Caller::Rival("has been recovered already. To access this node's writes, add --as-copy")
        } else if is_removed {
            Caller::Absent("was removed from the cluster earlier, and is left out")
        } else if theirs != own && !is_later(own, theirs) {
            Caller::Rival("was recovered separately. To continue from this node instead, stop that cluster first")
        } else if hello.node == 0 {
            Caller::Absent("has damaged files, and is left out. It keeps them, and needs an empty directory to join")
        } else {
            Caller::Survivor
        }
    }
}

/// What a node that responds is to a recovery.
enum Caller {
    Own,
    /// It belongs to another cluster.
    Stranger,
    Survivor,
    /// It has nothing that a recovery can use.
    Absent(&'static str),
    /// It would go on beside the recovered cluster.
    Rival(&'static str),
    /// It forbids any recovery.
    Obstacle(&'static str),
}
