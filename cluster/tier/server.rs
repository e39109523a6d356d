//! Whether this node's bucket is on the server that has the cluster's objects.
//!
//! `tier_url` does not name the server. With a wrong `AWS_ENDPOINT_URL`, a node may have a working bucket of the right name that
//! is empty or a stale copy. Endpoints are not compared, as several may lead to one server. A node stores a nonce instead, and has
//! the others read it.
//!
//! - A loss is recorded only if every node has read a new nonce.
//! - Uploads need every node to have read a nonce once. Otherwise most nodes must read it, the bucket must have every object that
//!   this node's replicas need, and the nodes on another server must have stopped their uploads.
//! - If another node finds an object that this one lacks, this one's server is the wrong one, however many nodes share it.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message as _;
use weir_bucket::BucketError;
use weir_consensus::peer::{Address, Method, TrafficClass};
use weir_proto::control as pb;
use weir_protocol::Fault;
use weir_storage::tier::ObjectId;

use super::{Tier, TierError};
use crate::group::NodeContext;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How many missing objects the other nodes look for.
const MAX_OBJECTS: usize = 8;

const UNDECIDED: Fault = Fault::Unavailable("too few other nodes can compare their bucket with this one's");

/// An object with its group.
pub(super) type ObjectKey = (u64, ObjectId);

/// What this process knows about its server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Server {
    #[default]
    Unknown,
    /// Uploads may go there.
    Confirmed,
    /// These nodes cannot read what this one stores, and nothing shows that they are the wrong ones.
    Mismatched(Vec<u64>),
    /// That node has found an object which this one lacks.
    Wrong(u64),
}

impl Server {
    pub(super) fn problem(&self) -> Option<String> {
        match self {
            Self::Unknown | Self::Confirmed => None,
            Self::Mismatched(nodes) => Some(format!(
                "node {} cannot read what this node stores: all nodes need the same AWS_ENDPOINT_URL",
                join(nodes)
            )),
            Self::Wrong(node) => Some(format!(
                "node {node} finds objects of the cluster that this node's bucket lacks: give it the same AWS_ENDPOINT_URL"
            )),
        }
    }
}

pub(super) fn join(nodes: &[u64]) -> String {
    Vec::from_iter(nodes.iter().map(u64::to_string)).join(", ")
}

/// Which other nodes could read a nonce.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    readers: usize,
    /// The nodes that have this `tier_url`, and could not read it.
    mismatched: Vec<u64>,
    /// The nodes that did not respond, or could not check their bucket.
    silent: Vec<u64>,
    /// The nodes with another `tier_url`, or none. They upload nothing.
    other_url: Vec<u64>,
}

impl Comparison {
    /// The nodes that have not read the nonce.
    pub(super) fn unconfirmed_nodes(&self) -> Vec<u64> {
        [&self.mismatched[..], &self.silent, &self.other_url].concat()
    }

    pub(super) fn require_one_server(self) -> Result<(), TierError> {
        if !self.mismatched.is_empty()
            && let Some(problem) = Server::Mismatched(self.mismatched).problem()
        {
            return Err(TierError::Location(problem));
        }
        Ok(())
    }

    fn is_majority(&self) -> bool {
        self.readers + 1 > self.mismatched.len() + self.silent.len()
    }
}

impl Tier {
    /// Responds to another node's comparison. `None` if this node cannot check its bucket.
    pub(crate) async fn compare_bucket(&self, request: pb::CompareBucket) -> Option<pb::CompareBucketReply> {
        let mut reply = pb::CompareBucketReply {
            has_url: request.url == self.client.url(),
            ..pb::CompareBucketReply::default()
        };
        if reply.has_url && request.takes_over {
            self.unconfirm_server();
        }
        if reply.has_url && !request.nonce.is_empty() {
            reply.has_nonce = self.client.has_nonce(request.node, &request.nonce).await.ok()?;
        }
        if reply.has_url {
            let objects = Vec::from_iter(request.missing.iter().filter_map(parse).take(MAX_OBJECTS));
            reply.found = self.first_present(&objects).await.ok()?.map(to_pb);
        }
        Some(reply)
    }

    async fn first_present(&self, objects: &[ObjectKey]) -> Result<Option<ObjectKey>, BucketError> {
        for (group, id) in objects {
            if self.client.has_object(*group, *id).await? {
                return Ok(Some((*group, *id)));
            }
        }
        Ok(None)
    }

    /// Stores a nonce, and asks the other nodes to read it. Fails unless this node can read it back. Needs cluster version 6.
    pub(super) async fn compare_server(&self, context: &NodeContext) -> Result<Comparison, TierError> {
        let mut others = self.nodes_in_use();
        others.retain(|node| *node != context.node);
        let call_nodes = |nonce| self.call_nodes(context, &others, |request| request.nonce = nonce);
        let mut comparison = Comparison::default();
        for (node, reply) in self.client.with_nonce(context.node, call_nodes).await? {
            match reply {
                None => comparison.silent.push(node),
                Some(reply) if reply.has_nonce => comparison.readers += 1,
                Some(reply) if reply.has_url => comparison.mismatched.push(node),
                Some(_) => comparison.other_url.push(node),
            }
        }
        Ok(comparison)
    }

    /// Fails if a node on another server has one of the first of these objects, and this node's bucket lacks it.
    pub(super) async fn search_other_servers(
        &self,
        context: &NodeContext,
        comparison: &Comparison,
        objects: &[ObjectKey],
    ) -> Result<(), TierError> {
        let missing = objects.iter().take(MAX_OBJECTS).copied().map(to_pb).collect();
        let replies = self.call_nodes(context, &comparison.mismatched, |request| request.missing = missing);
        for (node, reply) in replies.await {
            if let Some((group, id)) = reply.and_then(|reply| parse(&reply.found?))
                && !self.client.has_object(group, id).await?
            {
                return self.set_server(Server::Wrong(node));
            }
        }
        Ok(())
    }

    /// Fails unless uploads may go to this node's server. Needs cluster version 6.
    pub(super) async fn confirm_server(&self, context: &NodeContext) -> Result<(), TierError> {
        if *self.server.lock() == Server::Confirmed {
            return Ok(());
        }
        let comparison = self.compare_server(context).await?;
        if comparison.mismatched.is_empty() && comparison.silent.is_empty() {
            return self.set_server(Server::Confirmed);
        }
        let mut missing = self.missing_objects().await?;
        let mut may_upload = missing.is_empty() && comparison.is_majority();
        if may_upload && !comparison.mismatched.is_empty() {
            let replies = self.call_nodes(context, &comparison.mismatched, |request| request.takes_over = true);
            may_upload = replies.await.iter().all(|(_, reply)| reply.is_some());
            // Those nodes may have published another object before they stopped.
            missing = self.missing_objects().await?;
        }
        if may_upload && missing.is_empty() {
            return self.set_server(Server::Confirmed);
        }
        if !missing.is_empty() {
            self.search_other_servers(context, &comparison, &missing).await?;
        }
        // The node that has found the missing object may be down now.
        let stays_wrong = self.has_wrong_server() && !missing.is_empty();
        if !stays_wrong {
            let server = if comparison.mismatched.is_empty() {
                Server::Unknown
            } else {
                Server::Mismatched(comparison.mismatched)
            };
            self.set_server(server)?;
        }
        Err(UNDECIDED.into())
    }

    /// Makes the next upload compare the servers again.
    pub(super) fn unconfirm_server(&self) {
        let mut server = self.server.lock();
        if *server == Server::Confirmed {
            *server = Server::Unknown;
        }
    }

    /// Records the result of a comparison. Fails if it is a problem.
    fn set_server(&self, server: Server) -> Result<(), TierError> {
        let problem = server.problem();
        let before = std::mem::replace(&mut *self.server.lock(), server);
        let Some(text) = problem else { return Ok(()) };
        if before.problem().is_none() {
            tracing::error!(cause = text, "this node cannot use the cold tier");
            self.client.failed.notify_one();
        }
        Err(TierError::Location(text))
    }

    /// Whether another node has shown that this one's server lacks objects.
    pub(super) fn has_wrong_server(&self) -> bool {
        matches!(*self.server.lock(), Server::Wrong(_))
    }

    async fn call_nodes(
        &self,
        context: &NodeContext,
        nodes: &[u64],
        fill: impl FnOnce(&mut pb::CompareBucket),
    ) -> Vec<(u64, Option<pb::CompareBucketReply>)> {
        let mut request = pb::CompareBucket {
            url: self.client.url(),
            node: context.node,
            ..pb::CompareBucket::default()
        };
        fill(&mut request);
        let body = Bytes::from(request.encode_to_vec());
        let calls = Vec::from_iter(nodes.iter().map(|node| call_node(context, *node, body.clone())));
        nodes.iter().copied().zip(join_all(calls).await).collect()
    }
}

fn to_pb((group, id): ObjectKey) -> pb::ObjectName {
    pb::ObjectName {
        group,
        id: id.to_string(),
    }
}

fn parse(name: &pb::ObjectName) -> Option<ObjectKey> {
    Some((name.group, ObjectId::parse(&name.id)?))
}

async fn call_node(context: &NodeContext, node: u64, body: Bytes) -> Option<pb::CompareBucketReply> {
    let call = context.peers.call(
        Address::of_node(node),
        TrafficClass::Control,
        Method::CompareBucket,
        body,
        CALL_TIMEOUT,
    );
    pb::CompareBucketReply::decode(call.await.ok()?).ok()
}
