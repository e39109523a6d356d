//! Whether this node's bucket is on the same server as the other nodes'.
//!
//! `tier_url` does not name the server. With a wrong `AWS_ENDPOINT_URL`, a node may have a working bucket of the right name, in
//! which every object seems lost, and its uploads would be. So before its first upload, and before it records a loss, a node
//! stores a nonce and has the others read it. Endpoints are not compared, as several may lead to one server.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message as _;
use weir_proto::control as pb;
use weir_protocol::Fault;
use weir_storage::RulesVersion;
use weir_storage::tier::ObjectId;

use super::{Tier, TierError};
use crate::group::NodeContext;
use crate::peer::{Address, Method, TrafficClass};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How many objects a comparison looks for.
pub(super) const SAMPLES: usize = 3;

/// What this process knows about its server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Server {
    #[default]
    Unknown,
    Confirmed,
    /// With the nodes that could not read the nonce.
    Wrong(Vec<u64>),
}

/// Whether a node's server is the right one, by the `replies` of the others. The side that has the cluster's objects wins, and
/// otherwise the larger one. Size does not help a node that was found wrong and `still_differs` from another: after a restart,
/// that one may not have looked for the objects yet.
fn is_right(has_objects: bool, replies: &[pb::CompareBucketReply], still_differs: bool) -> bool {
    let side = |has_nonce: bool, own: usize| {
        let nodes = || replies.iter().filter(|reply| reply.has_nonce == has_nonce);
        (
            (own > 0 && has_objects) || nodes().any(|reply| reply.has_objects),
            if still_differs { 0 } else { own + nodes().count() },
        )
    };
    side(true, 1) > side(false, 0)
}

/// Whether the nodes that have `replied` suffice. Silence must not confirm a server, least of all one that was found wrong: a
/// node on the same wrong server would agree. `silent` has the other nodes that may have this `tier_url`.
fn can_decide(known: &Server, has_objects: bool, replied: &[u64], silent: &[u64]) -> bool {
    let is_majority = replied.len() + 1 > silent.len();
    match known {
        Server::Wrong(dissenters) => {
            is_majority && (silent.is_empty() || replied.iter().any(|node| dissenters.contains(node)))
        }
        Server::Unknown | Server::Confirmed => is_majority || has_objects,
    }
}

fn describe(dissenters: &[u64]) -> String {
    let nodes = Vec::from_iter(dissenters.iter().map(u64::to_string)).join(", ");
    format!("this node's bucket is not on the same server as that of node {nodes}: give it the same AWS_ENDPOINT_URL")
}

impl Tier {
    /// Responds to another node's comparison. `None` if this one cannot tell.
    pub(crate) async fn compare_bucket(&self, request: pb::CompareBucket) -> Option<pb::CompareBucketReply> {
        if request.url != self.client.url() || self.client.is_down() {
            return None;
        }
        let samples = Vec::from_iter(
            request
                .samples
                .iter()
                .filter_map(|id| ObjectId::parse(id))
                .take(SAMPLES),
        );
        Some(pb::CompareBucketReply {
            has_nonce: self.client.has_nonce(request.node, &request.nonce).await.ok()?,
            has_objects: self.client.has_objects(request.group, &samples).await.ok()?,
        })
    }

    /// Fails unless the bucket returns what is stored in it now, and is on the right server. The group needs the `samples`.
    pub(super) async fn confirm_server(
        &self,
        context: &NodeContext,
        group: u64,
        samples: &[ObjectId],
    ) -> Result<(), TierError> {
        let (url, samples) = (self.client.url(), &samples[..SAMPLES.min(samples.len())]);
        let can_ask = RulesVersion::new(context.versions.running()).is_ok_and(RulesVersion::has_bucket_state);
        let (mut others, mut silent) = (Vec::new(), Vec::new());
        if can_ask {
            let (reports, _) = self.current_reports().await;
            for node in self.nodes_in_use().into_iter().filter(|node| *node != context.node) {
                match reports.get(&node) {
                    Some(report) if report.url == url => others.push(node),
                    Some(_) => {}
                    None => silent.push(node),
                }
            }
        }
        let ask_all = |nonce: Bytes| {
            let request = pb::CompareBucket {
                url,
                node: context.node,
                nonce,
                group,
                samples: samples.iter().map(ToString::to_string).collect(),
            };
            let body = Bytes::from(request.encode_to_vec());
            join_all(Vec::from_iter(
                others.iter().map(|node| ask(context, *node, body.clone())),
            ))
        };
        let replies = self.client.with_nonce(context.node, ask_all).await?;
        let (mut replied, mut dissenters) = (Vec::new(), Vec::new());
        for (node, reply) in others.into_iter().zip(&replies) {
            match reply {
                Some(reply) => {
                    replied.push(node);
                    dissenters.extend((!reply.has_nonce).then_some(node));
                }
                None => silent.push(node),
            }
        }
        let replies = Vec::from_iter(replies.into_iter().flatten());
        let has_objects = self.client.has_objects(group, samples).await?;
        let mut server = self.server.lock();
        if !can_decide(&server, has_objects, &replied, &silent) {
            return Err(Fault::Unavailable("too few other nodes can compare their bucket with this one's").into());
        }
        // A node that has returned after damage has a new id, so any dissenter counts.
        let still_differs = matches!(*server, Server::Wrong(_)) && !dissenters.is_empty();
        if is_right(has_objects, &replies, still_differs) {
            // Nodes that could not be asked yet may still differ.
            *server = if can_ask { Server::Confirmed } else { Server::Unknown };
            return Ok(());
        }
        let text = describe(&dissenters);
        if !matches!(
            std::mem::replace(&mut *server, Server::Wrong(dissenters)),
            Server::Wrong(_)
        ) {
            tracing::error!(cause = text, "this node cannot use the cold tier");
            self.client.failed.notify_one();
        }
        Err(TierError::Location(text))
    }

    /// Why this node's server is the wrong one, if it is.
    pub(super) fn wrong_server(&self) -> Option<String> {
        match &*self.server.lock() {
            Server::Wrong(dissenters) => Some(describe(dissenters)),
            Server::Unknown | Server::Confirmed => None,
        }
    }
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

    #[test]
    fn silence_confirms_only_a_server_that_has_the_objects_and_was_not_found_wrong() {
        assert!(can_decide(&Server::Unknown, false, &[], &[]));
        assert!(can_decide(&Server::Unknown, true, &[], &[2, 3]));
        assert!(!can_decide(&Server::Unknown, false, &[], &[2, 3]));
        assert!(!can_decide(&Server::Unknown, false, &[2], &[3, 4]));
        let wrong = Server::Wrong(vec![3]);
        assert!(!can_decide(&wrong, true, &[], &[2, 3]));
        assert!(!can_decide(&wrong, false, &[2], &[3]));
        assert!(can_decide(&wrong, false, &[3], &[2]));
        // The dissenter has left the cluster, or is back under another id.
        assert!(can_decide(&wrong, false, &[2], &[]));
        assert!(!can_decide(&wrong, false, &[2], &[4]));
    }

    #[test]
    fn the_side_with_the_objects_wins_and_otherwise_the_larger_one() {
        let reply = |has_nonce, has_objects| pb::CompareBucketReply { has_nonce, has_objects };
        assert!(is_right(false, &[], false));
        assert!(!is_right(false, &[reply(true, false), reply(false, false)], true));
        assert!(is_right(true, &[reply(false, false)], true));
        assert!(is_right(false, &[reply(true, false), reply(false, false)], false));
        assert!(!is_right(false, &[reply(false, false)], false));
        assert!(is_right(true, &[reply(false, false), reply(false, false)], false));
        assert!(!is_right(false, &[reply(true, false), reply(false, true)], false));
        assert!(!is_right(true, &[reply(false, true), reply(false, false)], false));
    }
}
