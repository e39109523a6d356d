//! The addresses that a node advertises.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use thiserror::Error;

use crate::config::{Config, Mode};

/// The addresses that this node listens on. Where the configuration has port 0, they have the port that the system chose.
#[derive(Debug, Clone, Copy)]
pub struct Bound {
    pub(crate) peer: SocketAddr,
    /// The client port.
    pub client: SocketAddr,
    /// The admin port.
    pub admin: SocketAddr,
}

/// The advertised addresses, as `host:port`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Advertised {
    pub(crate) peer: String,
    pub(crate) client: String,
    pub(crate) admin: String,
}

/// Others could not connect to the address that this node would advertise.
#[derive(Debug, Error, PartialEq, Eq)]
#[error(
    "{key} is required: this node listens on the wildcard address {bound}, which others cannot connect to. Set \
     {key} to the host and port where they reach this node, such as node-1.example:{}", bound.port()
)]
pub struct Unreachable {
    key: &'static str,
    bound: SocketAddr,
}

impl Config {
    /// Whether this is a standalone node: it serves clients on a wildcard address, and has no settings for peers. `weir
    /// dev` never counts as standalone, since it has always accepted peers.
    pub(crate) fn is_standalone(&self, mode: Mode) -> bool {
        let has_other_nodes = !self.nodes.is_empty() || !self.join.is_empty();
        let has_peer_settings = has_other_nodes || self.peer_advertise.is_some() || self.peer_listen.is_some();
        mode == Mode::Serve && !has_peer_settings && self.listen.ip().is_unspecified()
    }

    /// The address for other nodes: by default the port of `listen` minus one, on the same IP address. A standalone
    /// node listens on loopback, as nobody is meant to call it there.
    pub(crate) fn peer_listen(&self, mode: Mode) -> SocketAddr {
        let ip = if self.is_standalone(mode) {
            loopback(self.listen.ip())
        } else {
            self.listen.ip()
        };
        // Port 0 means any port, and stays 0.
        let port = self.listen.port().saturating_sub(1);
        self.peer_listen.unwrap_or(SocketAddr::new(ip, port))
    }

    /// The error for a standalone node whose data directory belongs to a cluster with nodes on other machines.
    pub(crate) fn missing_peer_advertise(&self, bound: &Bound) -> Unreachable {
        Unreachable {
            key: "peer_advertise",
            bound: SocketAddr::new(self.listen.ip(), bound.peer.port()),
        }
    }

    /// The addresses to advertise: the configured one, or else the one this node listens on. If that is a wildcard, the
    /// host of `peer_advertise` replaces it. `weir dev` and a standalone node fall back to loopback.
    ///
    /// # Errors
    /// When none of these gives an address.
    pub(crate) fn advertised(&self, bound: &Bound, mode: Mode) -> Result<Advertised, Unreachable> {
        let peer_host = self.peer_advertise.as_deref().and_then(|peer| peer.rsplit_once(':'));
        let is_local = mode == Mode::Dev || self.is_standalone(mode);
        let resolve = |key, configured: &Option<String>, bound: SocketAddr| {
            if let Some(configured) = configured {
                return Ok(configured.to_ascii_lowercase());
            }
            match (bound.ip(), peer_host) {
                (ip, _) if !ip.is_unspecified() => Ok(bound.to_string()),
                (_, Some((host, _))) => Ok(format!("{}:{}", host.to_ascii_lowercase(), bound.port())),
                (ip, None) if is_local => Ok(SocketAddr::new(loopback(ip), bound.port()).to_string()),
                (_, None) => Err(Unreachable { key, bound }),
            }
        };
        Ok(Advertised {
            peer: resolve("peer_advertise", &self.peer_advertise, bound.peer)?,
            client: resolve("client_advertise", &self.client_advertise, bound.client)?,
            admin: resolve("admin_advertise", &self.admin_advertise, bound.admin)?,
        })
    }

    /// The nodes that this node asks to join at its first start. Empty if it may bootstrap a cluster.
    pub(crate) fn join_addresses(&self, peer_address: &str) -> &[String] {
        let is_listed = self.nodes.iter().any(|node| node == peer_address);
        // When more nodes are added, the list stays as it was: Kubernetes gives all pods the same one.
        if self.join.is_empty() && !is_listed {
            &self.nodes
        } else {
            &self.join
        }
    }
}

fn loopback(wildcard: IpAddr) -> IpAddr {
    match wildcard {
        IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::layers::{apply_flags, defaults};

    fn config(flags: &[(&'static str, &str)]) -> Config {
        let mut settings = defaults();
        let flags: Vec<_> = flags.iter().map(|(key, text)| (*key, (*text).to_owned())).collect();
        apply_flags(&mut settings, &flags).unwrap();
        Config::new(&settings).unwrap()
    }

    fn bound(ip: &str) -> Bound {
        let at = |port: u16| SocketAddr::new(ip.parse().unwrap(), port);
        Bound {
            peer: at(4436),
            client: at(4437),
            admin: at(4439),
        }
    }

    fn told(flags: &[(&'static str, &str)], ip: &str, mode: Mode) -> Result<[String; 3], String> {
        let advertised = config(flags).advertised(&bound(ip), mode);
        let told = advertised.map(|told| [told.peer, told.client, told.admin]);
        told.map_err(|error| error.to_string())
    }

    #[test]
    fn advertised_addresses_are_never_wildcards() {
        let bound = ["10.0.0.1:4436", "10.0.0.1:4437", "10.0.0.1:4439"].map(str::to_owned);
        assert_eq!(told(&[], "10.0.0.1", Mode::Serve).unwrap(), bound);
        let configured = [
            ("peer_advertise", "Node-1.example:1"),
            ("admin_advertise", "10.0.0.9:3"),
        ];
        let expected = ["node-1.example:1", "node-1.example:4437", "10.0.0.9:3"].map(str::to_owned);
        assert_eq!(told(&configured, "0.0.0.0", Mode::Serve).unwrap(), expected);
        let loopback = ["[::1]:4436", "[::1]:4437", "[::1]:4439"].map(str::to_owned);
        assert_eq!(told(&[], "::", Mode::Dev).unwrap(), loopback);
        let joining = [("join", "10.0.0.2:4436")];
        let refused = told(&joining, "0.0.0.0", Mode::Serve).expect_err("told a wildcard");
        assert!(
            refused.starts_with("peer_advertise is required: this node listens on the wildcard address 0.0.0.0:4436,"),
            "{refused}"
        );
        let refused = told(&[("client_advertise", "a:1")], "::", Mode::Serve).expect_err("told a wildcard");
        assert!(refused.starts_with("peer_advertise is required"), "{refused}");
    }

    #[test]
    fn peer_port_defaults_to_client_port_minus_one() {
        let peer = |flags: &[(&'static str, &str)]| config(flags).peer_listen(Mode::Dev).to_string();
        assert_eq!(peer(&[]), "127.0.0.1:4436");
        assert_eq!(peer(&[("listen", "[::1]:0")]), "[::1]:0");
        assert_eq!(peer(&[("listen", "0.0.0.0:9000")]), "0.0.0.0:8999");
        assert_eq!(peer(&[("peer_listen", "10.0.0.1:1")]), "10.0.0.1:1");
    }

    #[test]
    fn standalone_node_binds_peer_port_to_loopback() {
        let peer = |flags: &[(&'static str, &str)], mode| config(flags).peer_listen(mode).to_string();
        for (everywhere, loopback) in [("0.0.0.0:4437", "127.0.0.1:4436"), ("[::]:4437", "[::1]:4436")] {
            let listen = ("listen", everywhere);
            assert_eq!(peer(&[listen], Mode::Serve), loopback);
            let open = everywhere.replace("4437", "4436");
            assert_eq!(peer(&[listen], Mode::Dev), open);
            for key in ["nodes", "join", "peer_advertise"] {
                assert_eq!(peer(&[listen, (key, "10.0.0.2:4436")], Mode::Serve), open, "{key}");
            }
        }
        // Others may have joined under this address.
        assert_eq!(peer(&[("listen", "10.0.0.1:4437")], Mode::Serve), "10.0.0.1:4436");
    }

    #[test]
    fn docker_image_defaults_can_start() {
        let dockerfile = include_str!("../../../deploy/Dockerfile");
        assert!(dockerfile.ends_with("CMD [\"serve\"]\n"));
        let set = |key: &str| {
            let (_, rest) = dockerfile.split_once(&format!("WEIR_{key}=")).unwrap();
            rest.split_whitespace().next().unwrap()
        };
        let config = config(&[("listen", set("LISTEN")), ("admin_listen", set("ADMIN_LISTEN"))]);
        let bound = Bound {
            peer: config.peer_listen(Mode::Serve),
            client: config.listen,
            admin: config.admin_listen,
        };
        assert!(
            !bound.client.ip().is_loopback(),
            "clients come from outside of the container"
        );
        assert!(bound.peer.ip().is_loopback());
        let advertised = config.advertised(&bound, Mode::Serve).unwrap();
        assert_eq!(advertised.peer, bound.peer.to_string());
    }

    #[test]
    fn unlisted_node_joins_listed_nodes() {
        let listed = config(&[("nodes", "A:1, b:2")]);
        assert!(listed.join_addresses("a:1").is_empty());
        assert_eq!(listed.join_addresses("c:3"), ["a:1", "b:2"]);
        assert!(config(&[]).join_addresses("a:1").is_empty());
        assert_eq!(
            config(&[("nodes", "a:1"), ("join", "z:9")]).join_addresses("c:3"),
            ["z:9"]
        );
        assert_eq!(
            config(&[("nodes", "a:1"), ("join", "z:9")]).join_addresses("a:1"),
            ["z:9"]
        );
    }
}
