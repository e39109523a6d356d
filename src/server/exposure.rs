//! Says at startup who can use the ports that other machines reach.

use weir_admin_api::nodes::Node;
use weir_http::Callers;
use weir_http::callers::{host_of, is_loopback_host};

use crate::config::{Bound, Config, PeerCertificates};

/// Warns of each port that other machines can reach, unless the node has authentication.
pub(crate) fn warn_of_open_ports(config: &Config, bound: &Bound) {
    let mut ports = vec![("listen", bound.client), ("admin_listen", bound.admin)];
    if config.callers() == Callers::Anybody && config.peer_certificates() != PeerCertificates::Required {
        ports.push(("peer_listen", bound.peer));
    }
    ports.retain(|(_, address)| !address.ip().to_canonical().is_loopback());
    for (key, address) in ports {
        match config.callers() {
            Callers::Authenticated => {}
            Callers::Local => tracing::warn!(
                key,
                %address,
                "this node has no authentication, so it refuses callers on other machines. Set auth_token_file, or \
                 auth = \"off\""
            ),
            Callers::Anybody => tracing::warn!(
                key,
                %address,
                "NO AUTHENTICATION: anyone who can reach this address can read, change and delete all data. Replace \
                 auth = \"off\" by auth_token_file, or keep the port behind a firewall"
            ),
        }
    }
}

/// Whether the cluster has several nodes, and not all on this machine. A node that listens on loopback would be cut off from
/// them.
pub(crate) fn has_remote_peers(nodes: &[Node]) -> bool {
    let in_use = nodes.iter().filter(|node| node.state != "removed");
    spans_machines(&in_use.map(|node| node.peer_address.as_str()).collect::<Vec<_>>())
}

fn spans_machines(addresses: &[&str]) -> bool {
    let is_loopback = |address: &&str| host_of(address).is_some_and(|host| is_loopback_host(&host));
    addresses.len() > 1 && !addresses.iter().all(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_spans_machines_unless_all_on_loopback() {
        assert!(!spans_machines(&["node-1.example:4436"]));
        assert!(!spans_machines(&["127.0.0.1:4436", "[::1]:4446", "localhost:4456"]));
        assert!(spans_machines(&["127.0.0.1:4436", "node-2.example:4436"]));
        assert!(spans_machines(&["10.0.0.1:4436", "10.0.0.2:4436"]));
    }
}
