//! Whether a node is ready to serve.

use thiserror::Error;

use super::Admin;
use crate::health::Cause;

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

impl Admin {
    /// Whether this node hosts every replica that it should, and each has caught up with a leader since it was opened. A node
    /// that replaces a lost one also waits until that one's replicas are rebuilt. A rolling restart must wait for this before it
    /// stops the next node. Later, a node is not ready while others can serve much better: see [`Admin::node_health`]. If no
    /// node has all its replicas, one that can forward requests is ready all the same.
    ///
    /// # Errors
    /// The reason why the node is not ready. [`Admin::why_not_ready`] is more precise.
    pub fn is_ready(&self) -> Result<(), NotReady> {
        match self.assess().why_not_ready().map(|finding| finding.cause) {
            None => Ok(()),
            Some(Cause::Opening) => Err(NotReady::Replicas),
            Some(Cause::OtherVersion) => Err(NotReady::OtherVersion),
            Some(Cause::Removed) => Err(NotReady::TakenOut),
            Some(Cause::Rebuilding) => Err(NotReady::Rebuilding),
            Some(Cause::DiskFull) => Err(NotReady::DiskFull),
            Some(_) => Err(NotReady::Behind),
        }
    }

    /// Why [`Admin::is_ready`] fails, if it does, in one line for an operator.
    #[must_use]
    pub fn why_not_ready(&self) -> Option<String> {
        self.assess().why_not_ready().map(|finding| finding.detail.clone())
    }
}
