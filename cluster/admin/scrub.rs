//! Scrubs all nodes now.

use serde::Serialize;
use weir_consensus::peer::Method;
use weir_meta::NodeId;
use weir_proto::control as pb;

use super::Admin;
use super::health::{ReplicaProblem, problems_of};
use super::job::{JobReply, JobState, NodeJob};
use crate::control::in_use;

/// The progress of the last scrub that was requested from a node.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct NodeScrub {
    /// The node.
    pub node: u64,
    /// `running`, `complete`, `incomplete` (it failed, or none was requested since the node started), or `unreachable` (which
    /// includes releases without scrubs).
    pub state: &'static str,
    /// How many stores it covers.
    pub stores: u64,
    /// How many of them are verified.
    pub stores_done: u64,
    /// How many bytes were read.
    pub bytes: u64,
    /// How many objects of the cold tier it has verified.
    pub objects: u64,
    /// Their size.
    pub object_bytes: u64,
    /// Why it could not verify the bucket.
    pub bucket_error: Option<String>,
    /// Replicas that were repaired since the request.
    pub repaired: u64,
    /// The node's replicas that are not healthy now, and the streams whose tiered data it found to be lost.
    pub problems: Vec<ReplicaProblem>,
}

impl JobReply for pb::ScrubReply {
    const METHOD: Method = Method::Scrub;
    const FAILED: &'static str = "incomplete";

    fn state(&self) -> JobState {
        if self.is_running {
            JobState::Running
        } else if self.is_complete {
            JobState::Complete
        } else {
            JobState::Failed
        }
    }
}

impl NodeScrub {
    fn of(NodeJob { node, state, reply }: NodeJob<pb::ScrubReply>) -> Self {
        Self {
            node,
            state: state.name::<pb::ScrubReply>(),
            stores: reply.stores,
            stores_done: reply.stores_done,
            bytes: reply.bytes,
            objects: reply.objects,
            object_bytes: reply.object_bytes,
            bucket_error: (!reply.bucket_error.is_empty()).then_some(reply.bucket_error),
            repaired: reply.repaired,
            problems: problems_of(node, reply.problems),
        }
    }
}

impl Admin {
    /// Starts a scrub on each node that has replicas. Where a requested one is running, another follows it.
    pub async fn start_scrub(&self) -> Vec<NodeScrub> {
        self.poll_scrub(pb::ScrubRequest { start: true }).await
    }

    /// The progress of [`Admin::start_scrub`].
    pub async fn scrub_progress(&self) -> Vec<NodeScrub> {
        self.poll_scrub(pb::ScrubRequest { start: false }).await
    }

    async fn poll_scrub(&self, request: pb::ScrubRequest) -> Vec<NodeScrub> {
        let state = self.state();
        let has_replicas = |node: &u64| state.groups().values().any(|group| group.touches(NodeId(*node)));
        let nodes = in_use(&state).map(|(node, _)| node).filter(has_replicas).collect();
        let jobs = self.poll_job(nodes, request).await;
        jobs.into_iter().map(NodeScrub::of).collect()
    }
}
