//! Whether this node's bucket is on the server that has the cluster's objects.
//!
//! `tier_url` does not name the server. With a wrong `AWS_ENDPOINT_URL`, a node may have a working bucket of the right name, in
//! which every object seems lost, and its uploads would be. Endpoints are not compared, as several may lead to one server.
//!
//! The objects decide instead: their names are random, and in the replicated state. A node's server is wrong if any other node
//! finds an object that it lacks, however many share that server. Before the first object there is nothing to find, so uploads
//! also need most nodes to read a nonce.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use weir_bucket::BucketError;
use weir_proto::control as pb;
use weir_protocol::Fault;
use weir_storage::tier::ObjectId;

use super::{GroupTier, Tier, TierError};
use crate::group::NodeContext;
use crate::peer::{Address, Method, TrafficClass};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How many objects a comparison looks for at most, and how many at once.
const MAX_OBJECTS: usize = 64;
const CONCURRENT_LOOKUPS: usize = 16;

/// An object with its group.
pub(super) type Named = (u64, ObjectId);

/// What this process knows about its server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Server {
    #[default]
    Unknown,
    /// Uploads may go there.
    Confirmed,
    /// These nodes cannot read what this one stores, and too few can.
    Apart(Vec<u64>),
    /// That node has found that object, which this one lacks.
    Wrong(u64, Named),
}

impl Server {
    pub(super) fn problem(&self) -> Option<String> {
        match self {
            Self::Unknown | Self::Confirmed => None,
            Self::Apart(nodes) => Some(format!(
                "node {} cannot read what this node stores: all nodes need the same AWS_ENDPOINT_URL",
                join(nodes)
            )),
            Self::Wrong(node, _) => Some(format!(
                "node {node} finds objects of the cluster that this node's bucket lacks: give it the same AWS_ENDPOINT_URL"
            )),
        }
    }
}

pub(super) fn join(nodes: &[u64]) -> String {
    Vec::from_iter(nodes.iter().map(u64::to_string)).join(", ")
}

/// The result of a comparison in which no other node has found a missing object. It leaves out nodes with another `tier_url`.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// The objects that this node's bucket lacks.
    pub(super) missing: Vec<Named>,
    /// The nodes that could not tell. Any of them may have the missing objects.
    pub(super) silent: Vec<u64>,
    /// How many nodes have read the nonce, and which could not.
    readers: usize,
    strangers: Vec<u64>,
}

impl Comparison {
    /// What it says about uploads. Silence confirms no server that lacks objects and has shown none.
    fn verdict(self, has_found_object: bool) -> Server {
        let is_majority = self.readers + 1 > self.strangers.len() + self.silent.len();
        if is_majority && (has_found_object || self.missing.is_empty() || self.silent.is_empty()) {
            Server::Confirmed
        } else if is_majority || self.strangers.is_empty() {
            Server::Unknown
        } else {
            Server::Apart(self.strangers)
        }
    }
}

impl GroupTier {
    /// Has the other nodes look for those of the first `objects` that this one lacks. Asks nobody before cluster version 6.
    ///
    /// # Errors
    /// [`TierError::Location`] if one of them finds such an object.
    pub(super) async fn compare_server(&self, objects: &[Named]) -> Result<Comparison, TierError> {
        if self.has_bucket_state() {
            self.tier
                .compare_server(self.group.context(), objects, Bytes::new())
                .await
        } else {
            Ok(self.tier.compare_alone(objects).await?)
        }
    }
}

impl Tier {
    /// Responds to another node's comparison. `None` if this one cannot tell.
    pub(crate) async fn compare_bucket(&self, request: pb::CompareBucket) -> Option<pb::CompareBucketReply> {
        if request.url != self.client.url() {
            return Some(pb::CompareBucketReply::default());
        }
        let objects = Vec::from_iter(request.missing.iter().filter_map(parse).take(MAX_OBJECTS));
        let missing = self.compare_alone(&objects).await.ok()?.missing;
        Some(pb::CompareBucketReply {
            has_url: true,
            has_nonce: !request.nonce.is_empty() && self.client.has_nonce(request.node, &request.nonce).await.ok()?,
            found: objects.into_iter().find(|object| !missing.contains(object)).map(to_pb),
        })
    }

    async fn compare_alone(&self, objects: &[Named]) -> Result<Comparison, BucketError> {
        let look = |(group, id): Named| async move {
            Ok::<_, BucketError>((!self.client.has_object(group, id).await?).then_some((group, id)))
        };
        let looked = stream::iter(objects[..MAX_OBJECTS.min(objects.len())].to_vec()).map(look);
        let looked: Vec<_> = looked.buffered(CONCURRENT_LOOKUPS).try_collect().await?;
        Ok(Comparison {
            missing: looked.into_iter().flatten().collect(),
            ..Comparison::default()
        })
    }

    /// As [`GroupTier::compare_server`], and has the others read a `nonce` unless that is empty.
    async fn compare_server(
        &self,
        context: &NodeContext,
        objects: &[Named],
        nonce: Bytes,
    ) -> Result<Comparison, TierError> {
        let mut comparison = self.compare_alone(objects).await?;
        if comparison.missing.is_empty() && nonce.is_empty() {
            return Ok(comparison);
        }
        let request = pb::CompareBucket {
            url: self.client.url(),
            node: context.node,
            nonce,
            missing: comparison.missing.iter().copied().map(to_pb).collect(),
        };
        let (body, mut others) = (Bytes::from(request.encode_to_vec()), self.nodes_in_use());
        others.retain(|node| *node != context.node);
        let calls = Vec::from_iter(others.iter().map(|node| ask(context, *node, body.clone())));
        for (node, reply) in others.into_iter().zip(join_all(calls).await) {
            // The object may have been put back just now.
            if let Some(object) = reply.as_ref().and_then(|reply| parse(reply.found.as_ref()?))
                && !self.client.has_object(object.0, object.1).await?
            {
                self.set_server(Server::Wrong(node, object))?;
            }
            match reply {
                None => comparison.silent.push(node),
                Some(reply) if reply.has_nonce => comparison.readers += 1,
                Some(reply) => comparison.strangers.extend(reply.has_url.then_some(node)),
            }
        }
        Ok(comparison)
    }

    /// Fails unless uploads may go to this node's server. Needs cluster version 6.
    pub(super) async fn confirm_server(&self, context: &NodeContext) -> Result<(), TierError> {
        let doubted = match *self.server.lock() {
            Server::Confirmed => return Ok(()),
            Server::Wrong(_, object) => Some(object),
            Server::Unknown | Server::Apart(_) => None,
        };
        let objects = Vec::from_iter(doubted.into_iter().chain(self.samples().await));
        let compare = |nonce| self.compare_server(context, &objects, nonce);
        let comparison = self.client.with_nonce(context.node, compare).await??;
        // A stale copy of the bucket has some objects, and the node that has the others may be down.
        let is_in_doubt =
            doubted.is_some_and(|object| comparison.missing.contains(&object)) && !comparison.silent.is_empty();
        let server = comparison.verdict(self.client.has_found_object());
        if !is_in_doubt {
            self.set_server(server.clone())?;
        }
        if is_in_doubt || server == Server::Unknown {
            return Err(Fault::Unavailable("too few other nodes can compare their bucket with this one's").into());
        }
        Ok(())
    }

    /// Fails if the server has a problem.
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
        matches!(*self.server.lock(), Server::Wrong(..))
    }
}

fn to_pb((group, id): Named) -> pb::ObjectName {
    pb::ObjectName {
        group,
        id: id.to_string(),
    }
}

fn parse(name: &pb::ObjectName) -> Option<Named> {
    Some((name.group, ObjectId::parse(&name.id)?))
}

async fn ask(context: &NodeContext, node: u64, body: Bytes) -> Option<pb::CompareBucketReply> {
    let address = Address {
        node,
        group: 0,
        from: 0,
        to: 0,
    };
    let call = (context.peers).call(
        address,
        TrafficClass::Control,
        Method::CompareBucket,
        body,
        CALL_TIMEOUT,
    );
    pb::CompareBucketReply::decode(call.await.ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn comparison(lacks_object: bool, readers: usize, strangers: &[u64], silent: &[u64]) -> Comparison {
        Comparison {
            missing: Vec::from_iter(lacks_object.then_some((1, ObjectId::default()))),
            silent: silent.to_vec(),
            readers,
            strangers: strangers.to_vec(),
        }
    }

    #[test]
    fn uploads_need_most_nodes_to_read_the_nonce() {
        assert_eq!(comparison(false, 0, &[], &[]).verdict(false), Server::Confirmed);
        assert_eq!(comparison(false, 1, &[3], &[]).verdict(false), Server::Confirmed);
        assert_eq!(comparison(false, 1, &[], &[3]).verdict(false), Server::Confirmed);
        assert_eq!(comparison(false, 0, &[], &[2, 3]).verdict(true), Server::Unknown);
        assert_eq!(comparison(false, 0, &[2], &[3]).verdict(true), Server::Apart(vec![2]));
    }

    #[test]
    fn a_server_that_has_shown_no_object_needs_every_node_to_lack_them() {
        assert_eq!(comparison(true, 1, &[], &[3]).verdict(false), Server::Unknown);
        assert_eq!(comparison(true, 1, &[], &[3]).verdict(true), Server::Confirmed);
        assert_eq!(comparison(true, 2, &[], &[]).verdict(false), Server::Confirmed);
    }
}
