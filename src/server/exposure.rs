//! Warns at startup about ports that other machines can use without authentication.

use std::net::{IpAddr, SocketAddr};

use weir_admin_api::nodes::Node;

use crate::config::{Bound, PeerTls, Switch};

/// A port that other machines can reach without authentication.
#[derive(Debug, PartialEq, Eq)]
struct OpenPort {
    key: &'static str,
    address: SocketAddr,
    remedy: &'static str,
}

/// Warns of each open port.
pub(crate) fn warn_of_open_ports(auth: Switch, peer_tls: PeerTls, bound: &Bound) {
    for OpenPort { key, address, remedy } in open_ports(auth, peer_tls, bound) {
        tracing::warn!(
            key,
            %address,
            "NO AUTHENTICATION: anyone who can reach this address can read, change and delete all data. Set \
             {remedy}, or keep the port behind a firewall"
        );
    }
}

/// Tokens protect the client and admin ports. The peer port is protected only by certificates.
fn open_ports(auth: Switch, peer_tls: PeerTls, bound: &Bound) -> Vec<OpenPort> {
    let logins = "auth = \"on\"";
    let certificates = "peer_tls = \"require\"";
    let ports = [
        ("listen", bound.client, auth == Switch::On, logins),
        ("admin_listen", bound.admin, auth == Switch::On, logins),
        ("peer_listen", bound.peer, peer_tls == PeerTls::Require, certificates),
    ];
    let open = ports
        .into_iter()
        .filter(|(_, address, is_guarded, _)| !is_guarded && !address.ip().to_canonical().is_loopback());
    open.map(|(key, address, _, remedy)| OpenPort { key, address, remedy })
        .collect()
}

/// Whether the cluster has several nodes, and not all on this machine. A node that listens on loopback would be cut off from
/// them.
pub(crate) fn has_remote_peers(nodes: &[Node]) -> bool {
    let in_use = nodes.iter().filter(|node| node.state != "removed");
    spans_machines(&in_use.map(|node| node.peer_address.as_str()).collect::<Vec<_>>())
}

fn spans_machines(addresses: &[&str]) -> bool {
    let is_loopback = |address: &&str| {
        let host = address.rsplit_once(':').map_or(*address, |(host, _)| host);
        let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost" || ip.is_ok_and(|ip| ip.to_canonical().is_loopback())
    };
    addresses.len() > 1 && !addresses.iter().all(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(auth: Switch, peer_tls: PeerTls, ip: &str) -> Vec<&'static str> {
        let at = |port| SocketAddr::new(ip.parse().unwrap(), port);
        let bound = Bound {
            peer: at(4436),
            client: at(4437),
            admin: at(4439),
        };
        let ports = open_ports(auth, peer_tls, &bound);
        ports.into_iter().map(|port| port.key).collect()
    }

    #[test]
    fn port_is_open_unless_authenticated_or_loopback() {
        for ip in ["0.0.0.0", "::", "10.0.0.1", "::ffff:10.0.0.1"] {
            let all = ["listen", "admin_listen", "peer_listen"];
            assert_eq!(open(Switch::Off, PeerTls::Off, ip), all, "{ip}");
            // Client authentication does not protect the peer port.
            for step in [PeerTls::Off, PeerTls::Accept, PeerTls::Use] {
                assert_eq!(open(Switch::On, step, ip), ["peer_listen"], "{ip}, {step:?}");
            }
            assert_eq!(open(Switch::Off, PeerTls::Require, ip), all[..2], "{ip}");
            assert!(open(Switch::On, PeerTls::Require, ip).is_empty(), "{ip}");
        }
        for ip in ["127.0.0.1", "127.1.2.3", "::1", "::ffff:127.0.0.1"] {
            assert!(open(Switch::Off, PeerTls::Off, ip).is_empty(), "{ip}");
        }
    }

    #[test]
    fn cluster_spans_machines_unless_all_on_loopback() {
        assert!(!spans_machines(&["node-1.example:4436"]));
        assert!(!spans_machines(&["127.0.0.1:4436", "[::1]:4446", "localhost:4456"]));
        assert!(spans_machines(&["127.0.0.1:4436", "node-2.example:4436"]));
        assert!(spans_machines(&["10.0.0.1:4436", "10.0.0.2:4436"]));
    }
}
