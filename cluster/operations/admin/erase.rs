//! Erases deleted data on all nodes now.

use std::collections::BTreeMap;

use weir_admin_api::repair::{Erasure, NodeErasure};
use weir_consensus::peer::Method;
use weir_meta::{GroupId, GroupInfo, NodeState};
use weir_proto::control as pb;

use super::jobs::{JobReply, JobState, Jobs, NodeJob};

/// A random id of 53 bits, so that it is exact as a JSON number.
fn new_id() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().1 & ((1 << 53) - 1)
}

impl JobReply for pb::EraseReply {
    const METHOD: Method = Method::Erase;
    const FAILED: &'static str = "failed";

    fn state(&self) -> JobState {
        if !self.is_done {
            JobState::Running
        } else if self.errors.is_empty() {
            JobState::Complete
        } else {
            JobState::Failed
        }
    }
}

fn describe_node(NodeJob { node, state, reply }: NodeJob<pb::EraseReply>) -> NodeErasure {
    NodeErasure {
        node,
        state: state.name::<pb::EraseReply>().to_owned(),
        rewritten_bytes: reply.rewritten_bytes,
        errors: reply.errors,
    }
}

/// Whether the nodes have erased every replica that the cluster has now, and the objects of every group. A replica that is being
/// added counts, as it may have received deleted data from a log that was not purged yet.
fn is_covered(groups: &BTreeMap<GroupId, GroupInfo>, jobs: &[NodeJob<pb::EraseReply>]) -> bool {
    groups.iter().all(|(group, info)| {
        let has_objects = jobs.iter().any(|job| job.reply.buckets.contains(&group.0));
        let has_replica = |id: u64| jobs.iter().any(|job| job.reply.replicas.get(&group.0) == Some(&id));
        let mut replicas = info.replicas.iter().copied().chain(info.incoming());
        has_objects && replicas.all(|replica| has_replica(replica.id.0))
    })
}

impl Jobs {
    /// Without an `id`, begins to erase everything that is deleted, trimmed or expired now. With one, reports that erasure's
    /// progress, and begins it on the nodes that have no record of it.
    pub async fn erase(&self, id: Option<u64>) -> Erasure {
        let mut id = id.unwrap_or_else(new_id);
        let mut nodes = Vec::new();
        for (node, info) in self.control.state().nodes() {
            if info.state != NodeState::Removed {
                nodes.push(node.0);
            }
        }
        let jobs = self.poll_job(nodes, pb::EraseRequest { id }).await;
        let state = if jobs.iter().any(|job| job.state == JobState::Running) {
            JobState::Running
        } else if jobs.iter().any(|job| job.state != JobState::Complete) {
            JobState::Failed
        } else if is_covered(self.control.state().groups(), &jobs) {
            JobState::Complete
        } else {
            id = new_id();
            JobState::Running
        };
        Erasure {
            id,
            state: state.name::<pb::EraseReply>().to_owned(),
            nodes: jobs.into_iter().map(describe_node).collect(),
        }
    }

    pub(super) fn erasure_warnings(&self) -> impl Iterator<Item = String> {
        let others = self.survey.latest().into_iter();
        let reports = others.map(|(node, response)| (node, response.erasure));
        let reports = reports.chain([(self.node.0, self.eraser.report())]);
        reports
            .filter(|(_, report)| !report.overdue.is_empty())
            .map(|(node, report)| {
                format!(
                    "node {node} has not erased deleted data within erase_within: {}",
                    report.overdue
                )
            })
    }
}

#[cfg(test)]
mod tests {
    use weir_meta::{Move, NodeId, Replica, ReplicaId};

    use super::*;

    #[test]
    fn incoming_replica_must_be_erased() {
        let replica = |id| Replica {
            id: ReplicaId(id),
            node: NodeId(id),
        };
        let change = Move {
            from: None,
            to: Some(replica(2)),
            started_version: 1,
        };
        let info = GroupInfo {
            replicas: vec![replica(1)],
            change: Some(change),
        };
        let groups = BTreeMap::from([(GroupId(1), info)]);
        let erased = |node| NodeJob {
            node,
            state: JobState::Complete,
            reply: pb::EraseReply {
                replicas: [(1, node)].into(),
                buckets: vec![1],
                ..pb::EraseReply::default()
            },
        };
        assert!(!is_covered(&groups, &[erased(1)]));
        assert!(is_covered(&groups, &[erased(1), erased(2)]));
    }
}
