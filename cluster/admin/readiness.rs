//! Whether a node is ready to serve.

use thiserror::Error;
use weir_meta::{MetaState, NodeState};

use super::Admin;
use crate::group::HealthIssue;

/// Why a node is not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum NotReady {
    /// See [`Admin::is_ready`].
    #[error("this node has not opened all its replicas")]
    Replicas,
    /// See [`Admin::is_ready`].
    #[error("a local replica has not caught up with its group yet, or the group has no leader")]
    Behind,
    /// The node's program is too old or too new for the cluster.
    #[error("other nodes reject this node's version of Weir; see its log")]
    OtherVersion,
    /// The cluster has marked the node as removed or lost.
    #[error("this node was removed from the cluster; with an empty data directory it can join as a new node")]
    TakenOut,
    /// A replica is closed until its store is rebuilt.
    #[error("a local replica is being rebuilt; `weir cluster status` says why")]
    Rebuilding,
    /// A replica has fallen behind for lack of disk space.
    #[error("a local replica is behind because the disk is full: delete streams, or enlarge the disk")]
    DiskFull,
}

/// [`NotReady`], with finer causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
enum Cause {
    #[error("starting: {0}")]
    Starting(NotReady),
    #[error("a local replica has fallen far behind its group")]
    Lagging,
    #[error("the other nodes cannot connect to this node's peer port: check firewalls and peer_advertise")]
    Blocked,
    #[error("a local replica has diverged from its group; `weir cluster status` says more")]
    Diverged,
    #[error("{0}")]
    Refusing(&'static str),
    #[error(transparent)]
    Other(NotReady),
}

impl From<Cause> for NotReady {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::Starting(reason) | Cause::Other(reason) => reason,
            Cause::Lagging | Cause::Blocked | Cause::Diverged | Cause::Refusing(_) => Self::Behind,
        }
    }
}

impl Admin {
    /// Whether this node hosts every replica that it should, and each has caught up with a leader since it was opened. This
    /// includes replicas that it is about to get for groups that lack one. A rolling restart must wait for this before it
    /// stops the next node. A node whose replica falls far behind is not ready either, but one that has lost its
    /// majority is no less ready than the others.
    ///
    /// # Errors
    /// The reason why the node is not ready.
    pub fn is_ready(&self) -> Result<(), NotReady> {
        Ok(self.check_replicas()?)
    }

    /// Why [`Admin::is_ready`] fails, if it does, in one line for an operator.
    #[must_use]
    pub fn why_not_ready(&self) -> Option<String> {
        let cause = match self.check_replicas().err()? {
            // A blocked node receives nothing, so waiting does not help.
            Cause::Starting(_) | Cause::Lagging if self.upgrader.fitness.is_blocked() => Cause::Blocked,
            cause => cause,
        };
        Some(cause.to_string())
    }

    fn check_replicas(&self) -> Result<(), Cause> {
        if let Some(reason) = self.refusal() {
            return Err(Cause::Refusing(reason));
        }
        let state = self.state();
        let assigned = state
            .groups()
            .iter()
            .filter_map(|(id, info)| Some((id, info.replica_on(self.node)?)));
        let mut assigned = assigned.peekable();
        let has_replicas = assigned.peek().is_some();
        if self.expects_replica(&state, has_replicas) {
            return Err(Cause::Starting(NotReady::Replicas));
        }
        // Checked before the replicas: a removed node receives nothing from the leaders, so its replicas never catch up.
        if !state.node(self.node).is_some_and(|info| info.state.in_use()) {
            return Err(Cause::Other(NotReady::TakenOut));
        }
        let is_blocked = self.upgrader.fitness.is_blocked();
        for (id, replica) in assigned {
            let group = self.manager.group(id.0).ok_or(Cause::Starting(NotReady::Replicas))?;
            let local = group.local();
            match group.health_issue().map(|(_, issue)| issue) {
                Some(HealthIssue::DiskFull) => return Err(Cause::Other(NotReady::DiskFull)),
                Some(HealthIssue::Diverged(_)) => return Err(Cause::Diverged),
                Some(HealthIssue::Lagging) => return Err(Cause::Lagging),
                Some(HealthIssue::Damaged(_)) if local.is_none() => return Err(Cause::Other(NotReady::Rebuilding)),
                // A damaged replica that is open still votes, and serves what is intact. It may be the only one.
                Some(HealthIssue::Damaged(_)) | None => {}
            }
            match local.filter(|local| local.replica.id() == replica.id.0) {
                None => return Err(Cause::Starting(NotReady::Replicas)),
                Some(local) if !local.is_caught_up() => {
                    return Err(if self.upgrader.versions.is_refused() {
                        Cause::Other(NotReady::OtherVersion)
                    } else {
                        Cause::Starting(NotReady::Behind)
                    });
                }
                // No leader on another node can send it entries. But if it leads, no other node can serve the group.
                Some(local) if is_blocked && !(local.replica.is_leader() && local.replica.is_acknowledged()) => {
                    return Err(Cause::Blocked);
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Whether a group that lacks a replica is about to get it on this node. A node without replicas gets one as soon as
    /// any group lacks one.
    fn expects_replica(&self, state: &MetaState, has_replicas: bool) -> bool {
        let is_active = |info: &weir_meta::NodeInfo| info.state == NodeState::Active;
        if !state.node(self.node).is_some_and(is_active) {
            return false;
        }
        let is_lost = |replica: &weir_meta::Replica| {
            let node = state.node(replica.node);
            node.is_none_or(|node| !node.state.in_use())
        };
        let mut under_replicated = state
            .groups()
            .values()
            .filter(|info| info.replicas.len() < state.wanted_replicas() || info.replicas.iter().any(is_lost));
        under_replicated.any(|info| !has_replicas || info.incoming().is_some_and(|replica| replica.node == self.node))
    }
}
