//! Polling for scrubs and erasures: each node runs its own part, and any node collects their progress.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use weir_consensus::peer::{Address, Method, Peers, TrafficClass};
use weir_meta::NodeId;

use super::{AdminInputs, Control};
use crate::control::Survey;
use crate::operations::erasure::Eraser;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of a job, on one node or on all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobState {
    Running,
    Complete,
    Failed,
    Unreachable,
}

/// A node's reply about its part of a job.
pub(super) trait JobReply: Message + Default {
    const METHOD: Method;

    /// What the API calls [`JobState::Failed`] for this job.
    const FAILED: &'static str;

    fn state(&self) -> JobState;
}

impl JobState {
    /// The state's name in the API.
    pub(super) fn name<R: JobReply>(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Failed => R::FAILED,
            Self::Unreachable => "unreachable",
        }
    }
}

/// One node's part of a job.
pub(super) struct NodeJob<R> {
    pub(super) node: u64,
    pub(super) state: JobState,
    /// Empty if the node is unreachable.
    pub(super) reply: R,
}

/// Scrubs and erasures on all nodes.
pub struct Jobs {
    pub(super) control: Arc<Control>,
    peers: Arc<Peers>,
    pub(super) survey: Arc<Survey>,
    pub(super) eraser: Arc<Eraser>,
    pub(super) node: NodeId,
}

impl Jobs {
    pub(super) fn new(inputs: &AdminInputs, control: &Arc<Control>) -> Arc<Self> {
        Arc::new(Self {
            control: Arc::clone(control),
            peers: Arc::clone(&inputs.reconciler.peers),
            survey: Arc::clone(&inputs.reconciler.survey),
            eraser: Arc::clone(&inputs.eraser),
            node: NodeId(inputs.manager.context().node),
        })
    }

    /// Sends a job's request to these nodes, and returns their replies in the same order.
    pub(super) async fn poll_job<R: JobReply>(&self, nodes: Vec<u64>, request: impl Message) -> Vec<NodeJob<R>> {
        let body = Bytes::from(request.encode_to_vec());
        join_all(nodes.into_iter().map(|node| self.poll_node(node, body.clone()))).await
    }

    async fn poll_node<R: JobReply>(&self, node: u64, body: Bytes) -> NodeJob<R> {
        let address = Address::of_node(node);
        let response = self
            .peers
            .call(address, TrafficClass::Control, R::METHOD, body, CALL_TIMEOUT)
            .await;
        let reply = response.ok().and_then(|body| R::decode(body).ok());
        NodeJob {
            node,
            state: reply.as_ref().map_or(JobState::Unreachable, R::state),
            reply: reply.unwrap_or_default(),
        }
    }
}
