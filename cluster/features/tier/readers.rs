//! Asks the other nodes whether their bucket has what this node's has.
//!
//! `tier_url` does not name the server, and endpoints are not compared, as several may lead to one server. So the nodes read the
//! marker. Until the cluster has one, the nonce of this node's check stands in for it.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message as _;
use weir_bucket::BucketError;
use weir_consensus::peer::{Address, Method, TrafficClass};
use weir_proto::control as pb;
use weir_protocol::reason::FaultReason;
use weir_storage::features::tier::ObjectId;

use super::client::CONFIRMATIONS;
use super::plan::owner::Stored;
use super::{Tier, TierError};
use crate::base::text;
use crate::replication::group::NodeContext;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How many missing objects the other nodes look for.
const MAX_OBJECTS: usize = 8;

/// In place of a node's id: the request is about the marker.
const MARKER: u64 = 0;

/// Which other nodes have read the same as this one.
#[derive(Debug, Default)]
pub(super) struct Readers {
    count: usize,
    /// The nodes that have this `tier_url`, and have read something else.
    pub(super) mismatched: Vec<u64>,
    /// The nodes that did not respond, or could not check their bucket.
    silent: Vec<u64>,
    /// The nodes with another `tier_url`, or none.
    other_url: Vec<u64>,
}

impl Readers {
    /// The nodes that may have another bucket.
    pub(super) fn unconfirmed_nodes(&self) -> Vec<u64> {
        [&self.mismatched[..], &self.silent, &self.other_url].concat()
    }

    /// Fails if a node with this `tier_url` has another server.
    pub(super) fn require_one_server(&self) -> Result<(), TierError> {
        if self.mismatched.is_empty() {
            return Ok(());
        }
        Err(TierError::Location(format!(
            "{} cannot read what this node stores: all nodes need the same AWS_ENDPOINT_URL",
            text::nodes(self.mismatched.iter().copied())
        )))
    }

    pub(super) fn are_all(&self) -> bool {
        self.mismatched.is_empty() && self.silent.is_empty()
    }

    pub(super) fn is_majority(&self) -> bool {
        self.count + 1 > self.mismatched.len() + self.silent.len()
    }
}

impl Tier {
    /// Responds to another node's question. `None` if this node cannot check its bucket.
    pub(crate) async fn compare_bucket(&self, request: pb::CompareBucket) -> Option<pb::CompareBucketReply> {
        let mut reply = pb::CompareBucketReply::default();
        if request.url != self.client.url() {
            return Some(reply);
        }
        reply.has_url = true;
        if request.takes_over {
            self.owner.withdraw();
        } else if request.node == MARKER {
            reply.has_nonce = self.has_marker(Stored::decode(&request.nonce)).await.ok()?;
        } else if !request.nonce.is_empty() {
            reply.has_nonce = self.client.has_nonce(request.node, &request.nonce).await.ok()?;
        }
        for name in request.missing.into_iter().take(MAX_OBJECTS) {
            if self
                .client
                .has_object(name.group, ObjectId::parse(&name.id)?)
                .await
                .ok()?
            {
                reply.found = Some(name);
                break;
            }
        }
        Some(reply)
    }

    async fn has_marker(&self, expected: Option<Stored>) -> Result<bool, BucketError> {
        for _ in 0..=CONFIRMATIONS {
            if self.client.get_marker().await? == expected {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Asks the other nodes whether they find this marker, or none. Fails if it has changed meanwhile.
    pub(super) async fn marker_readers(
        &self,
        context: &NodeContext,
        stored: Option<Stored>,
    ) -> Result<Readers, TierError> {
        let content = stored.map(Stored::encode).unwrap_or_default();
        let readers = self.readers(context, MARKER, content).await;
        if !readers.mismatched.is_empty() && self.client.get_marker().await? != stored {
            return Err(FaultReason::MarkerChanged.fault().into());
        }
        Ok(readers)
    }

    /// Asks the other nodes to read a nonce, in a bucket whose marker cannot be replaced. The nonce gets a new key, and stays.
    pub(super) async fn new_key_readers(&self, context: &NodeContext) -> Result<Readers, TierError> {
        // No node has such an id.
        let key = super::random() | (1 << 63);
        let nonce = self.client.put_nonce(key).await?;
        Ok(self.readers(context, key, nonce).await)
    }

    async fn readers(&self, context: &NodeContext, node: u64, nonce: Bytes) -> Readers {
        let mut others = self.nodes_in_use();
        others.retain(|node| *node != context.node);
        let request = pb::CompareBucket {
            node,
            nonce,
            ..pb::CompareBucket::default()
        };
        let replies = self.call_nodes(context, &others, request).await;
        let mut readers = Readers::default();
        for (node, reply) in others.into_iter().zip(replies) {
            match reply {
                None => readers.silent.push(node),
                Some(reply) if reply.has_nonce => readers.count += 1,
                Some(reply) if reply.has_url => readers.mismatched.push(node),
                Some(_) => readers.other_url.push(node),
            }
        }
        readers
    }

    /// Whether one of these nodes finds one of a group's objects that this node's bucket lacks.
    pub(super) async fn is_found_by(
        &self,
        context: &NodeContext,
        nodes: &[u64],
        group: u64,
        objects: Vec<ObjectId>,
    ) -> Result<bool, BucketError> {
        let names = objects.iter().take(MAX_OBJECTS).map(|id| pb::ObjectName {
            group,
            id: id.to_string(),
        });
        let request = pb::CompareBucket {
            node: context.node,
            missing: names.collect(),
            ..pb::CompareBucket::default()
        };
        for reply in self.call_nodes(context, nodes, request).await {
            if let Some(id) = reply.and_then(|reply| ObjectId::parse(&reply.found?.id))
                && !self.client.has_object(group, id).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Stops the uploads of nodes on another server. Returns whether all have responded.
    pub(super) async fn take_over_from(&self, context: &NodeContext, nodes: &[u64]) -> bool {
        let request = pb::CompareBucket {
            node: context.node,
            takes_over: true,
            ..pb::CompareBucket::default()
        };
        let replies = self.call_nodes(context, nodes, request).await;
        replies.iter().all(Option::is_some)
    }

    async fn call_nodes(
        &self,
        context: &NodeContext,
        nodes: &[u64],
        mut request: pb::CompareBucket,
    ) -> Vec<Option<pb::CompareBucketReply>> {
        request.url = self.client.url();
        let body = Bytes::from(request.encode_to_vec());
        let calls = Vec::from_iter(nodes.iter().map(|node| call_node(context, *node, body.clone())));
        join_all(calls).await
    }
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
