//! Who a request counts for, in limits and in shared budgets.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use http::Extensions;
use weir_budget::Client;

/// The address that a request comes from. Present if [`crate::ConnectionLimits::tells_address`] is set.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientAddress(pub(crate) IpAddr);

/// The addresses that one client has. With IPv6, that is a whole network of 64 bits.
#[derive(Debug, Clone, Copy, Hash)]
pub(crate) struct Network(Option<IpAddr>);

impl Network {
    pub(crate) fn of(extensions: &Extensions) -> Self {
        Self::at(extensions.get().copied())
    }

    pub(crate) fn at(address: Option<ClientAddress>) -> Self {
        let network = |address: ClientAddress| match address.0.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address => address,
        };
        Self(address.map(network))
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

/// A client's name.
#[derive(Debug, Clone, Copy, Hash)]
pub(crate) enum ClientName<'a> {
    /// Without logins and limits.
    Address(Network),
    /// See [`crate::login::Caller::name`].
    Caller(&'a str),
}

impl ClientName<'_> {
    pub(crate) fn client(self) -> Client {
        Client::named(&self)
    }
}

impl fmt::Display for ClientName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(network) => write!(f, "address {network}"),
            Self::Caller(name) => f.write_str(name),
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
            let mut extensions = Extensions::new();
            extensions.insert(ClientAddress(address.parse().unwrap()));
            assert_eq!(Network::of(&extensions).to_string(), counted);
        }
    }
}
