//! Where a request comes from.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, OnceLock};

use http::Extensions;
use weir_budget::Client;

use super::half_close::HalfClose;
use super::socket_writer::SocketWriter;
use super::table::Connection;

/// A request's connection, as its handler sees it. It is one extension that all requests of the connection share, as each further
/// one costs an allocation. A program that calls the front end directly supplies none.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) connection: Arc<Connection>,
    /// The client's address, if [`crate::ConnectionLimits::tells_address`] is set. A trusted proxy may have forwarded it.
    pub(crate) address: Option<IpAddr>,
    /// Whether the connection comes from this machine.
    pub(crate) is_local: bool,
    /// Only over HTTP/1.1, as is the next one.
    pub(crate) half_close: Option<Arc<HalfClose>>,
    /// A handler may bypass hyper and write to the socket itself, if its response is the only one on the connection and is sent in
    /// chunks.
    pub(crate) writer: Option<Arc<SocketWriter>>,
    /// The account of that address, once a request has needed it.
    account: OnceLock<Client>,
}

/// Where a connection comes from. [`Peer`] describes the fields.
#[derive(Debug, Clone, Copy)]
pub(super) struct Remote {
    pub(super) address: Option<IpAddr>,
    pub(super) is_local: bool,
}

/// Whether a connection from `remote` to `own` stays on this machine.
#[must_use]
pub fn is_local_connection(remote: IpAddr, own: IpAddr) -> bool {
    remote.to_canonical().is_loopback() || remote == own
}

impl Peer {
    pub(super) fn new(connection: Arc<Connection>, Remote { address, is_local }: Remote) -> Self {
        Self {
            connection,
            address,
            is_local,
            half_close: None,
            writer: None,
            account: OnceLock::new(),
        }
    }

    pub(crate) fn of(request: &Extensions) -> Option<&Self> {
        request.get::<Arc<Self>>().map(Arc::as_ref)
    }

    /// The same connection, for a request that a proxy has forwarded from `address`.
    pub(super) fn forwarded_from(&self, address: IpAddr) -> Self {
        let remote = Remote {
            address: Some(address),
            is_local: self.is_local,
        };
        Self {
            half_close: self.half_close.clone(),
            writer: self.writer.clone(),
            ..Self::new(Arc::clone(&self.connection), remote)
        }
    }

    /// Whether the client is known to have closed at least its sending side.
    pub(crate) fn has_closed(&self) -> bool {
        self.writer.as_ref().is_some_and(|socket| socket.is_at_end())
    }

    /// The account for requests that are told apart by their address alone.
    pub(crate) fn account(peer: Option<&Self>) -> Client {
        let look_up = || Network::of(peer).account();
        peer.map_or_else(look_up, |peer| peer.account.get_or_init(look_up).clone())
    }

    /// The extensions of a request on a connection of its own.
    #[cfg(test)]
    pub(crate) fn extensions(address: Option<IpAddr>) -> Extensions {
        let table = super::table::ConnectionTable::new(1, weir_budget::Governor::of_process());
        let open = table.open(Client::node().clone()).unwrap();
        let mut extensions = Extensions::new();
        let is_local = address.is_none_or(|address| address.to_canonical().is_loopback());
        extensions.insert(Arc::new(Self::new(Arc::clone(&open.0), Remote { address, is_local })));
        extensions
    }
}

/// The addresses that one client has. With IPv6, that is a whole network of 64 bits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Network(Option<IpAddr>);

impl Network {
    pub(crate) fn of(peer: Option<&Peer>) -> Self {
        Self::at(peer.and_then(|peer| peer.address))
    }

    pub(super) fn at(address: Option<IpAddr>) -> Self {
        let network = |address: IpAddr| match address.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address => address,
        };
        Self(address.map(network))
    }

    pub(super) fn account(self) -> Client {
        Client::named(&format!("address {self}"))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            None => Ok(()),
            Some(IpAddr::V4(address)) => address.fmt(f),
            Some(IpAddr::V6(address)) => write!(f, "{address}/64"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_is_ipv4_address_or_ipv6_prefix() {
        for (address, counted) in [
            ("192.0.2.1", "192.0.2.1"),
            ("::ffff:192.0.2.1", "192.0.2.1"),
            ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
            ("::1", "::/64"),
        ] {
            assert_eq!(Network::at(address.parse().ok()).to_string(), counted);
        }
    }
}
