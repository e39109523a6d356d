//! The client for calls to other nodes.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use weir_proto::peer::Frame;

use super::addresses::Addresses;
use super::call::Call;
use super::filter::{PeerFilter, no_filter};
use super::link::{Introduction, Link};
use super::method::{CallError, Method, TrafficClass};
use super::reachability::Reachability;
use crate::limits::MAX_WAITING_FRAME_BYTES;
use crate::peer::Network;
use crate::version::Compatibility;

/// Destination and sender of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Address {
    /// The node.
    pub node: u64,
    /// The group.
    pub group: u64,
    /// The replica that sends the request, or 0.
    pub from: u64,
    /// The addressed replica, or 0 for any of the group.
    pub to: u64,
}

impl Address {
    /// The address for a request to a node, and not to one of its replicas.
    pub fn of_node(node: u64) -> Self {
        Self {
            node,
            group: 0,
            from: 0,
            to: 0,
        }
    }
}

/// Links to other nodes, opened on demand.
pub struct Peers {
    introduction: Introduction,
    addresses: Arc<Addresses>,
    links: Mutex<HashMap<(String, TrafficClass), Arc<Link>>>,
    link_bytes: usize,
    reachability: Reachability,
}

impl Peers {
    /// `cluster` and `node` identify this node to others, which check them.
    pub fn new(
        cluster: String,
        node: u64,
        addresses: Arc<Addresses>,
        network: Network,
        versions: Arc<Compatibility>,
    ) -> Self {
        let reachability = Reachability::default();
        Self {
            introduction: Introduction {
                cluster,
                node,
                versions,
                network,
                names: Arc::default(),
                broken: reachability.broken(),
                filter: no_filter(),
            },
            addresses,
            links: Mutex::default(),
            link_bytes: MAX_WAITING_FRAME_BYTES,
            reachability,
        }
    }

    /// Further links, on which this node introduces itself as a member of `cluster`, and says nothing about its history.
    #[must_use]
    pub fn in_cluster(&self, cluster: String) -> Self {
        let Introduction {
            node,
            network,
            versions,
            names,
            ..
        } = self.introduction.clone();
        let mut peers = Self::new(cluster, node, Arc::clone(&self.addresses), network, versions);
        peers.introduction.names = names;
        peers
    }

    /// Further links, on which this node names no cluster. Nodes of any cluster tell such a caller who they are.
    #[must_use]
    pub fn anonymous(&self) -> Self {
        let mut peers = self.in_cluster(String::new());
        peers.introduction.node = 0;
        // Whether another cluster accepts this release says nothing about the node's own.
        peers.introduction.versions = Arc::new(Compatibility::new(self.introduction.versions.known()));
        peers
    }

    /// Limits the bytes of unanswered requests on each link.
    pub fn with_link_bytes(self, link_bytes: usize) -> Self {
        Self { link_bytes, ..self }
    }

    /// See [`Self::with_link_bytes`].
    pub(crate) fn link_bytes(&self) -> usize {
        self.link_bytes
    }

    /// Sends every message through `filter`.
    pub fn with_filter(mut self, filter: Arc<dyn PeerFilter>) -> Self {
        self.introduction.filter = filter;
        self
    }

    /// Whether this node's filter lets it work with no other one.
    pub fn is_isolated(&self) -> bool {
        self.introduction.filter.is_isolated()
    }

    /// Which nodes respond.
    pub fn reachability(&self) -> &Reachability {
        &self.reachability
    }

    /// Sends a request, and waits for the response.
    ///
    /// For log entries, reads and snapshots, `timeout` leaves out the time that the request and the response travel. Such a
    /// call fails when the other node is late with its work, or when the connection has been silent for a few seconds.
    pub async fn call(
        &self,
        address: Address,
        class: TrafficClass,
        method: Method,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        self.start(address, class, method, body, timeout).await
    }

    /// Sends a request at once. Requests of one traffic class are sent in the order of the calls. The returned future
    /// waits for the response, and must be awaited within a runtime.
    pub fn start(
        &self,
        address: Address,
        class: TrafficClass,
        method: Method,
        body: Bytes,
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        self.start_with_tail(address, class, method, (body, Bytes::new()), timeout)
    }

    /// As [`Self::start`], for a body in two parts. The second is empty or [large](super::is_large), and is not copied.
    pub(crate) fn start_with_tail(
        &self,
        address: Address,
        class: TrafficClass,
        method: Method,
        (body, tail): (Bytes, Bytes),
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        let frame = Frame {
            id: 0,
            method: method as u32,
            group: address.group,
            from: address.from,
            to: address.to,
            status: 0,
            body,
        };
        let started = match self.addresses.get(address.node) {
            Some(location) => self.start_at(&location, class, frame, tail),
            None => Err(CallError::Unreachable(format!(
                "the address of node {} is not known",
                address.node
            ))),
        };
        async move { started?.finish(timeout).await }
    }

    /// Calls a node of which only the address is known.
    pub async fn call_at(
        &self,
        location: &str,
        method: Method,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let frame = Frame {
            method: method as u32,
            body,
            ..Frame::default()
        };
        let call = self.start_at(location, TrafficClass::Control, frame, Bytes::new())?;
        call.finish(timeout).await
    }

    /// Waits until DNS has responded at least once for `location`. Until then, a call that fails says nothing about the node
    /// there.
    pub async fn until_looked_up(&self, location: &str) {
        let Introduction { names, network, .. } = &self.introduction;
        names.until_looked_up(network, location).await;
    }

    /// Where this node reaches another one.
    pub fn address(&self, node: u64) -> Option<String> {
        self.addresses.get(node)
    }

    /// Whether a process at this address responds, but with a TLS error.
    pub async fn fails_on_tls(&self, location: &str) -> bool {
        let Introduction { names, network, .. } = &self.introduction;
        let Ok(resolved) = names.resolve(network, location).await else {
            return false;
        };
        let failures = join_all(resolved.addresses.iter().map(|address| network.fails_on_tls(address)));
        failures.await.contains(&true)
    }

    fn start_at(&self, location: &str, class: TrafficClass, frame: Frame, tail: Bytes) -> Result<Call, CallError> {
        let link = self.link(location, class);
        Ok(Call {
            response: link.start(frame, tail)?,
            transfer_link: class.is_for_transfers().then(|| Arc::downgrade(&link)),
        })
    }

    /// Links are keyed by address, so a node that moved gets new ones.
    fn link(&self, location: &str, class: TrafficClass) -> Arc<Link> {
        let mut links = self.links.lock();
        let link = links
            .entry((location.to_owned(), class))
            .or_insert_with(|| Arc::new(Link::open(location, class, self.introduction.clone(), self.link_bytes)));
        Arc::clone(link)
    }
}
