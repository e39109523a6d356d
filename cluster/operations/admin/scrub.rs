//! Scrubs all nodes now.

use weir_admin_api::repair::NodeScrub;
use weir_consensus::peer::Method;
use weir_meta::NodeId;
use weir_proto::control as pb;

use super::jobs::{JobReply, JobState, Jobs, NodeJob};
use super::report::problems_of;
use crate::control::in_use;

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

fn describe_node(NodeJob { node, state, reply }: NodeJob<pb::ScrubReply>) -> NodeScrub {
    NodeScrub {
        node,
        state: state.name::<pb::ScrubReply>().to_owned(),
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

impl Jobs {
    /// Starts a scrub on each node that has replicas. Where a requested one is running, another follows it.
    pub async fn start_scrub(&self) -> Vec<NodeScrub> {
        self.poll_scrub(pb::ScrubRequest { start: true }).await
    }

    /// The progress of [`Jobs::start_scrub`].
    pub async fn scrub_progress(&self) -> Vec<NodeScrub> {
        self.poll_scrub(pb::ScrubRequest { start: false }).await
    }

    async fn poll_scrub(&self, request: pb::ScrubRequest) -> Vec<NodeScrub> {
        let state = self.control.state();
        let has_replicas = |node: &u64| state.groups().values().any(|group| group.touches(NodeId(*node)));
        let nodes = in_use(&state).map(|(node, _)| node).filter(has_replicas).collect();
        let jobs = self.poll_job(nodes, request).await;
        jobs.into_iter().map(describe_node).collect()
    }
}
