//! Erases deleted data on all nodes now.

use std::time::Duration;

use futures_util::future::join_all;
use prost::Message as _;
use serde::Serialize;
use weir_consensus::peer::{Address, Method, TrafficClass};
use weir_meta::{MetaState, NodeState};
use weir_proto::control as pb;
use weir_protocol::Feature;

use super::{Admin, AdminError};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The progress of an erasure that was requested.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct ErasureProgress {
    /// What to ask for next. It changes if the erasure has to be repeated, as after a replica has moved.
    pub id: u64,
    /// `running`, `complete` or `failed`.
    pub state: &'static str,
    /// All nodes that are not removed.
    pub nodes: Vec<NodeErasure>,
}

/// One node's part of it.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct NodeErasure {
    /// The node.
    pub node: u64,
    /// `running`, `complete`, `failed` or `unreachable`.
    pub state: &'static str,
    /// What it has copied and uploaded.
    pub rewritten_bytes: u64,
    /// What it could not erase, and why.
    pub errors: Vec<String>,
}

/// Exact as a number in JSON.
fn new_id() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().1 & ((1 << 53) - 1)
}

/// Whether the nodes have erased every replica that the cluster has now, and the objects of every group.
fn is_covered(state: &MetaState, replies: &[&pb::EraseReply]) -> bool {
    state.groups().iter().all(|(group, info)| {
        let is_erased = |replica| {
            replies
                .iter()
                .any(|reply| reply.replicas.get(&group.0) == Some(&replica))
        };
        replies.iter().any(|reply| reply.buckets.contains(&group.0))
            && info.replicas.iter().all(|replica| is_erased(replica.id.0))
    })
}

impl Admin {
    /// Without an `id`, begins to erase all that is deleted, trimmed or expired now. With one, reports that erasure's progress,
    /// and begins it on the nodes that have missed or forgotten it.
    ///
    /// # Errors
    /// Before cluster version 6.
    pub async fn erase(&self, id: Option<u64>) -> Result<ErasureProgress, AdminError> {
        self.require(Feature::Erasure)?;
        let mut id = id.unwrap_or_else(new_id);
        let state = self.state();
        let nodes = state
            .nodes()
            .iter()
            .filter(|(_, info)| info.state != NodeState::Removed);
        let calls = nodes.map(|(node, _)| async move { (node.0, self.call_erase(node.0, id).await) });
        let replies = join_all(Vec::from_iter(calls)).await;
        let nodes = Vec::from_iter(replies.iter().map(|(node, reply)| NodeErasure {
            node: *node,
            state: match reply {
                None => "unreachable",
                Some(reply) if !reply.is_done => "running",
                Some(reply) if reply.errors.is_empty() => "complete",
                Some(_) => "failed",
            },
            rewritten_bytes: reply.as_ref().map_or(0, |reply| reply.rewritten_bytes),
            errors: reply.as_ref().map(|reply| reply.errors.clone()).unwrap_or_default(),
        }));
        let replies = Vec::from_iter(replies.iter().filter_map(|(_, reply)| reply.as_ref()));
        let state = if nodes.iter().any(|node| node.state == "running") {
            "running"
        } else if nodes.iter().any(|node| node.state != "complete") {
            "failed"
        } else if is_covered(&self.state(), &replies) {
            "complete"
        } else {
            id = new_id();
            "running"
        };
        Ok(ErasureProgress { id, state, nodes })
    }

    async fn call_erase(&self, node: u64, id: u64) -> Option<pb::EraseReply> {
        let body = pb::EraseRequest { id }.encode_to_vec().into();
        let call = self.peers.call(
            Address::of_node(node),
            TrafficClass::Control,
            Method::Erase,
            body,
            CALL_TIMEOUT,
        );
        pb::EraseReply::decode(call.await.ok()?).ok()
    }

    pub(super) fn erasure_warnings(&self) -> impl Iterator<Item = String> {
        let others = self.upgrader.survey.latest().into_iter();
        let reports = others.map(|(node, response)| (node, response.erasure));
        let reports = reports.chain([(self.node.0, self.repairs.erasure_report())]);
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
