//! Chooses the address in `callback_url` and `jwks_url`.
//!
//! The operator's `public_url` takes precedence, then the address of the latest PUT. If that names a node which is
//! down, has moved, or belongs to the cluster that a backup came from, this node's address is used.

use weir_meta::NodeInfo;
use weir_protocol::name::STREAM_ROOT;
use weir_subscription::Subscription;

use super::Service;
use super::in_flight::{LOOPBACK, host};

impl Service {
    /// The address to store for a PUT that was sent to `requested`.
    pub(super) fn base_url_to_store(&self, requested: &str, existing: Option<&Subscription>) -> String {
        // A PUT through a port forward, or one without a host, must not replace an address that receivers can reach.
        let is_local = |url: &str| url.starts_with('/') || host(url).split(' ').next() == Some(LOOPBACK);
        match existing {
            Some(existing) if is_local(requested) && !is_local(&existing.base_url) => existing.base_url.clone(),
            _ => requested.to_owned(),
        }
    }

    /// The node that advertises the address of `url` to clients, and whether it is in use.
    pub(super) fn node_at(&self, url: &str) -> Option<(u64, bool)> {
        let state = self.states.borrow();
        let wanted = host(url);
        let is_at = |node: &NodeInfo| host(&format!("http://{}", node.addresses.client)) == wanted;
        let nodes = state.nodes().iter().filter(|(_, node)| is_at(node));
        nodes
            .map(|(id, node)| (id.0, node.state.in_use()))
            .max_by_key(|(_, in_use)| *in_use)
    }

    /// Replaces the stored base URL with the one that clients and receivers should use.
    pub(super) fn resolve_base_url(&self, subscription: &mut Subscription) {
        if let Some(base_url) = self.delivery.base_url.clone().or_else(|| self.node_url(subscription)) {
            subscription.base_url = base_url;
        }
    }

    /// The address of a live node, unless the stored one is a proxy's.
    fn node_url(&self, subscription: &Subscription) -> Option<String> {
        let context = self.router().context();
        let stored = &subscription.base_url;
        let (scheme, address) = stored.split_once("://").unwrap_or(("http", ""));
        let scheme = self.delivery.client_scheme.unwrap_or(scheme);
        match self.node_at(stored) {
            Some((node, true)) if context.peers.reachability().responds(node) => Some(format!("{scheme}://{address}")),
            None if !subscription.base_url_is_node && !address.is_empty() => None,
            _ => {
                let state = self.states.borrow();
                let (_, this_node) = state.nodes().iter().find(|(id, _)| id.0 == context.node)?;
                Some(format!("{scheme}://{}{STREAM_ROOT}", this_node.addresses.client))
            }
        }
    }
}
