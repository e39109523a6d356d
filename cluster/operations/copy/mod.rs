//! Gives a replica on this node a new store, copied from another replica. It does so for a follower that lacks the log, for a new
//! replica, and for a repair. `repair/schedule` says when, and `group/host/copy` is the other side.
//!
//! | file | contents |
//! |---|---|
//! | `plan` | the decisions, as pure functions: which copy is next, from which node, and whether it fits |
//! | `attempt` | one copy, step by step |
//! | `holds` | has the other replicas keep the log that follows the copy |
//! | `download` | requests the chunks, several at a time |
//! | `source` | requests to another replica |
//! | `swap` | closes the replica, replaces its store, and opens it again |
//! | `claims` | the copies in progress, and the space that they still need |
//! | `tests` | the tables of cases; downloads over a faulty link |
//!
//! Invariants:
//! - A copy replaces the store only. The replica keeps its id, and the journal its vote and its log.
//! - Any applied state is committed. So the source need not lead, and a change of leader does not disturb a copy.
//! - A damaged store is kept until its replacement has been read back and verified.
//! - A new replica never takes space from the reserve. A voter does so only if its copy fits in no other way.

mod attempt;
mod claims;
mod download;
mod holds;
mod plan;
mod source;
mod swap;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use thiserror::Error;
use weir_meta::MetaState;
use weir_mutant::Mutant;
use weir_proto::control as pb;
use weir_storage::StorageError;

pub(crate) use self::attempt::Attempt;
pub(crate) use self::claims::Claim;
use self::claims::Claims;
pub(crate) use self::holds::Holds;
pub(crate) use self::plan::{Cause, Wanted, next_copies};
pub(crate) use self::source::Source;
use crate::base::disk::DiskRoom;
use crate::control::{MetaGroupState, Survey, in_use};
use crate::replication::group::{Group, HealthIssue};
use crate::replication::replicas::ReplicaManager;

/// Why a copy has failed.
#[derive(Debug, Error)]
pub(crate) enum CopyError {
    #[error("no reachable replica has an intact copy")]
    NoSource,
    #[error("the disk has no space for a copy")]
    NoRoom { missing_bytes: u64 },
    #[error("a copy would not make room on the disk")]
    NoGain,
    #[error("node {node} sent no copy: {cause}")]
    Source { node: u64, cause: String },
    #[error("the log that follows the copy was purged, for lack of room or for an erasure")]
    LogPurged,
    #[error("the replica no longer needs a copy")]
    NotNeeded,
    #[error("{0}")]
    Interrupted(&'static str),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The copies that one node receives.
pub(crate) struct Copier {
    manager: Arc<ReplicaManager>,
    meta: Arc<MetaGroupState>,
    survey: Arc<Survey>,
    /// The most chunks that one copy has in flight.
    max_window: usize,
    pub(crate) claims: Claims,
}

/// The group's replica on this node, and why it needs a new store, if it does.
pub(crate) fn need_of(group: &Group) -> Option<(u64, Cause)> {
    let local = group.host.local();
    match (group.host.health_issue(), local) {
        (Some((replica, HealthIssue::Damaged(_))), _) => Some((replica, Cause::Damaged)),
        // A copy has closed it, and has not come to its end.
        (Some((replica, HealthIssue::DiskFull | HealthIssue::Lagging)), None) => Some((replica, Cause::Behind)),
        (_, Some(local)) if local.replica.responder.needs_copy() => Some((local.replica.id(), Cause::Behind)),
        (Some((replica, HealthIssue::DiskFull)), _) => Some((replica, Cause::Full)),
        _ => None,
    }
}

impl Copier {
    pub(crate) fn new(
        manager: Arc<ReplicaManager>,
        meta: Arc<MetaGroupState>,
        survey: Arc<Survey>,
        max_window: usize,
    ) -> Self {
        Self {
            manager,
            meta,
            survey,
            max_window,
            claims: Claims::default(),
        }
    }

    fn state(&self) -> Arc<MetaState> {
        Arc::clone(&self.meta.states().borrow())
    }

    /// `None` if the file system does not report its size.
    fn room(&self) -> Option<DiskRoom> {
        let room = self.manager.context().disk.room().map(|room| DiskRoom {
            free_bytes: room.free_bytes.min(self.claims.quota_bytes().unwrap_or(u64::MAX)),
            ..room
        });
        weir_mutant::instead(Mutant::CopyWithoutRoom, room, || None)
    }

    /// What the node that places replicas needs to know about this one.
    pub(crate) fn space_report(&self) -> pb::SpaceReport {
        let size_of = |group: Arc<Group>| {
            let bytes = group.host.store_bytes().max(self.claims.written_bytes(group.id()));
            (bytes > 0).then(|| (group.id(), bytes))
        };
        pb::SpaceReport {
            room_bytes: self.room().map(DiskRoom::spare_bytes),
            store_bytes: self.manager.groups().into_iter().filter_map(size_of).collect(),
            groups_without_room: self.claims.groups_without_room(),
        }
    }

    /// The nodes that respond now, and report no problem with their replica of the group.
    async fn healthy_nodes(&self, group: &Group) -> BTreeSet<u64> {
        if Source::all(&self.manager.context().peers, group).is_empty() {
            return BTreeSet::new();
        }
        let mut nodes = self.survey.round(in_use(&self.state())).await;
        nodes.retain(|_, node| node.is_healthy_in(group.id()));
        nodes.into_keys().collect()
    }

    /// Describes the copies that these groups need, by the last survey.
    pub(crate) fn wanted(&self, groups: &[Arc<Group>]) -> Vec<Wanted> {
        let nodes = self.survey.latest();
        let context = self.manager.context();
        let table = context.routing.now();
        let describe = |group: &Arc<Group>| {
            let id = group.id();
            let others = group.host.other_replicas();
            let responding = others
                .iter()
                .filter(|(_, node)| !context.peers.reachability().is_silent(*node))
                .filter_map(|(_, node)| nodes.get(node));
            let sizes = responding
                .clone()
                .filter_map(|node| node.space.as_ref()?.store_bytes.get(&id));
            Wanted {
                group: id,
                voters: table.replicas(id).len(),
                healthy_voters: responding.filter(|node| node.is_healthy_in(id)).count(),
                store_bytes: sizes.copied().max().unwrap_or_default(),
            }
        };
        groups.iter().map(describe).collect()
    }
}
