//! The proxies whose `X-Forwarded-For` is believed.
//!
//! Each proxy appends the address that it has received the request from. So the list is true from its end for as long as the
//! addresses are those of trusted proxies. The client may have written anything before that.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::{HeaderMap, HeaderName, Request};
use ipnet::IpNet;
use thiserror::Error;

use super::peer::Peer;

const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The addresses of the proxies that may say whose request they forward. The default trusts nobody.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrustedProxies(Arc<[IpNet]>);

/// An entry that cannot be a trusted proxy.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TrustedProxiesError {
    /// It is neither an address nor a network.
    #[error("'{0}' is neither an IP address nor a network such as 10.0.0.0/8")]
    Invalid(String),
    /// It includes every address.
    #[error("'{0}' would let every client choose its own address")]
    Everybody(String),
}

impl TrustedProxies {
    /// Parses addresses and networks in CIDR notation, separated by commas.
    ///
    /// # Errors
    /// The first entry that is invalid.
    pub fn parse(text: &str) -> Result<Self, TrustedProxiesError> {
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        entries.map(parse_network).collect::<Result<_, _>>().map(Self)
    }

    /// Gives a request that a trusted proxy has forwarded the address of its client.
    pub(crate) fn resolve<B>(&self, request: &mut Request<B>) {
        if let Some(peer) = Peer::of(request.extensions())
            && let Some(address) = peer.address
            && self.contains(address)
        {
            let forwarded = peer.forwarded_from(self.client_behind(address, request.headers()));
            request.extensions_mut().insert(Arc::new(forwarded));
        }
    }

    pub(crate) fn client_behind(&self, proxy: IpAddr, headers: &HeaderMap) -> IpAddr {
        let lines = headers.get_all(X_FORWARDED_FOR).into_iter().rev();
        let entries = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let mut client = proxy;
        for address in entries.map_while(parse_address) {
            client = address;
            if !self.contains(address) {
                break;
            }
        }
        client
    }

    fn contains(&self, address: IpAddr) -> bool {
        // A listener on `[::]` sees IPv4 clients as mapped addresses.
        let forms = [address, address.to_canonical()];
        self.0
            .iter()
            .any(|network| forms.iter().any(|form| network.contains(form)))
    }
}

fn parse_network(entry: &str) -> Result<IpNet, TrustedProxiesError> {
    if let Ok(address) = entry.parse::<IpAddr>() {
        return Ok(address.to_canonical().into());
    }
    match entry.parse::<IpNet>() {
        Ok(network) if network.prefix_len() == 0 => Err(TrustedProxiesError::Everybody(entry.to_owned())),
        Ok(network) => Ok(network),
        Err(_) => Err(TrustedProxiesError::Invalid(entry.to_owned())),
    }
}

/// Some proxies add the client's port, or brackets.
pub(crate) fn parse_address(entry: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(entry).ok()?.trim();
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    let in_brackets = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    in_brackets.unwrap_or(text).parse().ok().or_else(with_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_is_the_last_address_that_is_not_trusted() {
        let proxies = TrustedProxies::parse("10.0.0.0/8, ::1").unwrap();
        for (peer, lines, client) in [
            ("10.0.0.1", &["192.0.2.1"][..], "192.0.2.1"),
            ("192.0.2.9", &["192.0.2.1"], "192.0.2.9"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("10.0.0.1", &["203.0.113.1, 192.0.2.1, 10.0.0.2"], "192.0.2.1"),
            ("10.0.0.1", &["203.0.113.1", "192.0.2.1:5000"], "192.0.2.1"),
            ("10.0.0.1", &["10.0.0.3,10.0.0.2"], "10.0.0.3"),
            ("10.0.0.1", &["203.0.113.1, unknown, 10.0.0.2"], "10.0.0.2"),
            ("::ffff:10.0.0.1", &["é, 192.0.2.1"], "192.0.2.1"),
            ("::1", &["[2001:db8::1]:443"], "2001:db8::1"),
        ] {
            let mut request = Request::new(());
            *request.extensions_mut() = Peer::extensions(peer.parse().ok());
            for line in lines {
                request
                    .headers_mut()
                    .append(X_FORWARDED_FOR, line.as_bytes().try_into().unwrap());
            }
            proxies.resolve(&mut request);
            let address = Peer::of(request.extensions()).unwrap().address.unwrap();
            assert_eq!(address.to_string(), client, "{peer}: {lines:?}");
        }
    }

    #[test]
    fn names_and_the_whole_internet_are_refused() {
        assert_eq!(TrustedProxies::parse(" "), Ok(TrustedProxies::default()));
        for entry in ["proxy.example", "*", "10.0.0.1:80", "10.0.0.0/33", "0.0.0.0/0", "::/0"] {
            let error = TrustedProxies::parse(&format!("10.0.0.1,{entry}")).unwrap_err();
            assert!(error.to_string().contains(&format!("'{entry}'")), "{error}");
        }
    }
}
