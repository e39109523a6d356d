//! Decides which URLs webhooks may call, so that they cannot reach the server's internal network (SSRF).
//!
//! A URL is checked when it is set. Its host's addresses are checked again for each connection, since DNS records may
//! change. The connection uses exactly the checked addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use url::{Host, Url};

use crate::error::{Code, Refusal};

/// Which networks webhooks may reach.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Networks {
    /// The internet, by HTTPS.
    #[default]
    Public,
    /// The internet by HTTPS, and this machine by plain HTTP: for development.
    Loopback,
    /// Every address except cloud metadata services, also by plain HTTP. For trusted creators of subscriptions.
    Private,
}

/// A URL that is allowed, provided that its host's addresses are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The URL.
    pub url: Url,
    /// Whether it names this machine.
    is_local: bool,
    networks: Networks,
}

fn rejected(why: &str) -> Refusal {
    Refusal::new(Code::WebhookUrlRejected, format!("webhook.url {why}"))
}

impl Target {
    /// Parses a URL, and checks what can be checked without DNS.
    ///
    /// # Errors
    /// [`Refusal`] with the code `WEBHOOK_URL_REJECTED`.
    pub fn parse(text: &str, networks: Networks) -> Result<Self, Refusal> {
        let url = Url::parse(text).map_err(|error| rejected(&format!("is not a URL: {error}")))?;
        let is_local = match url.host() {
            Some(Host::Domain(name)) => name.trim_end_matches('.').eq_ignore_ascii_case("localhost"),
            Some(Host::Ipv4(address)) => matches!(address.octets(), [127, 0, 0, _]),
            Some(Host::Ipv6(address)) => address == Ipv6Addr::LOCALHOST,
            None => return Err(rejected("has no host")),
        };
        if !url.username().is_empty() || url.password().is_some() || url.fragment().is_some() {
            return Err(rejected("must not contain a user name, a password or a fragment"));
        }
        let may_be_plain = networks == Networks::Private || (networks == Networks::Loopback && is_local);
        if url.scheme() != "https" && !(url.scheme() == "http" && may_be_plain) {
            return Err(rejected("must begin with https://"));
        }
        let target = Self {
            url,
            is_local,
            networks,
        };
        let address = match target.url.host() {
            Some(Host::Ipv4(address)) => Some(IpAddr::V4(address)),
            Some(Host::Ipv6(address)) => Some(IpAddr::V6(address)),
            _ => None,
        };
        if let Some(address) = address {
            target.check([address])?;
        }
        if target.is_local && networks == Networks::Public {
            return Err(rejected(
                "points to the server's own machine, which the setting webhook_networks does not allow",
            ));
        }
        Ok(target)
    }

    /// Whether the host is a DNS name, whose addresses still need a check.
    #[must_use]
    pub fn has_name(&self) -> bool {
        matches!(self.url.host(), Some(Host::Domain(_)))
    }

    /// Checks all addresses of the host.
    ///
    /// # Errors
    /// If one of them is not allowed, or there are none.
    pub fn check(&self, addresses: impl IntoIterator<Item = IpAddr>) -> Result<(), Refusal> {
        let mut addresses = addresses.into_iter().peekable();
        if addresses.peek().is_none() {
            return Err(rejected("has a host name that resolves to no address"));
        }
        let is_allowed = |address: IpAddr| match self.networks {
            Networks::Private => !is_metadata(address),
            Networks::Loopback if self.is_local => address.to_canonical().is_loopback(),
            Networks::Loopback | Networks::Public => is_public(address),
        };
        match addresses.find(|address| !is_allowed(*address)) {
            Some(_) => Err(rejected(
                "leads to an address that webhooks may not reach; see the setting webhook_networks",
            )),
            None => Ok(()),
        }
    }
}

/// Whether the address may be a cloud's metadata service, which hands out the machine's credentials.
fn is_metadata(address: IpAddr) -> bool {
    let address = address.to_canonical();
    if address.is_unspecified() {
        return true;
    }
    match address {
        IpAddr::V4(address) => is_metadata_v4(address),
        IpAddr::V6(address) => {
            let is_listed = METADATA_V6.contains(&address) || address.segments()[..2] == [0xfd00, 0x0ec2];
            is_listed || address.is_unicast_link_local() || embedded(address).into_iter().any(is_metadata_v4)
        }
    }
}

/// The metadata services of Alibaba, Azure and Oracle. Most others are link-local.
const METADATA_V4: [Ipv4Addr; 3] = [
    Ipv4Addr::new(100, 100, 100, 200),
    Ipv4Addr::new(168, 63, 129, 16),
    Ipv4Addr::new(192, 0, 0, 192),
];

/// The metadata services of Google and Scaleway. Amazon's has a whole network.
const METADATA_V6: [Ipv6Addr; 2] = [
    Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254),
    Ipv6Addr::new(0xfd00, 0x42, 0, 0, 0, 0, 0, 0x42),
];

fn is_metadata_v4(address: Ipv4Addr) -> bool {
    address.is_link_local() || METADATA_V4.contains(&address)
}

/// The IPv4 addresses to which gateways may translate an address: NAT64 (RFC 6052 section 2.2, RFC 8215), 6to4, and the old
/// form of compatible addresses.
fn embedded(address: Ipv6Addr) -> Vec<Ipv4Addr> {
    const LAST: [usize; 4] = [12, 13, 14, 15];
    let bytes = address.octets();
    let at = |indices: [usize; 4]| Ipv4Addr::from(indices.map(|index| bytes[index]));
    match address.segments() {
        [0x64, 0xff9b, 0, 0, 0, 0, ..] | [0, 0, 0, 0, 0, 0, ..] => vec![at(LAST)],
        // Only the network's operator knows the prefix length, so try all.
        [0x64, 0xff9b, 1, ..] => [[6, 7, 9, 10], [7, 9, 10, 11], [9, 10, 11, 12], LAST].map(at).into(),
        [0x2002, ..] => vec![at([2, 3, 4, 5])],
        _ => Vec::new(),
    }
}

/// Whether an address belongs to the internet.
#[must_use]
pub fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => is_public_v4(address) && !is_metadata_v4(address),
        // DNS64 gives every IPv4 host an address with this prefix (RFC 6052 section 2.1).
        IpAddr::V6(address) if address.segments().starts_with(&[0x64, 0xff9b, 0, 0, 0, 0]) => {
            embedded(address).into_iter().all(|address| is_public(address.into()))
        }
        IpAddr::V6(address) => is_public_v6(address),
    }
}

/// IANA's registry of special addresses, as networks: address and length of the prefix.
const SPECIAL_V4: [([u8; 4], u32); 15] = [
    ([0, 0, 0, 0], 8),
    ([10, 0, 0, 0], 8),
    ([100, 64, 0, 0], 10),
    ([127, 0, 0, 0], 8),
    ([169, 254, 0, 0], 16),
    ([172, 16, 0, 0], 12),
    ([192, 0, 0, 0], 24),
    ([192, 0, 2, 0], 24),
    ([192, 88, 99, 0], 24),
    ([192, 168, 0, 0], 16),
    ([198, 18, 0, 0], 15),
    ([198, 51, 100, 0], 24),
    ([203, 0, 113, 0], 24),
    ([224, 0, 0, 0], 4),
    ([240, 0, 0, 0], 4),
];

fn is_public_v4(address: Ipv4Addr) -> bool {
    let bits = u32::from(address);
    let is_in = |(network, length): &([u8; 4], u32)| (bits ^ u32::from_be_bytes(*network)) >> (32 - length) == 0;
    !SPECIAL_V4.iter().any(is_in)
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    let [first, second, ..] = address.segments();
    // Of 2000::/3: not 2001::/23, 2001:db8::/32, 2002::/16 and 3fff::/20.
    match first {
        0x2001 => second >= 0x0200 && second != 0x0db8,
        0x2002 => false,
        0x3fff => second >= 0x1000,
        _ => first >> 13 == 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_accepted(url: &str, networks: Networks) -> bool {
        Target::parse(url, networks).is_ok()
    }

    #[test]
    fn default_allows_only_public_https() {
        let cases = [
            ("https://example.org/in", [true; 3]),
            ("https://1.1.1.1/", [true; 3]),
            ("http://example.org/in", [false, false, true]),
            ("http://127.0.0.1:9/hook", [false, true, true]),
            ("http://localhost:9/hook", [false, true, true]),
            ("http://[::1]:9/hook", [false, true, true]),
            ("https://localhost/", [false, true, true]),
            ("http://10.0.0.1/hook", [false, false, true]),
            ("https://10.0.0.1/hook", [false, false, true]),
            // Other ways to write addresses.
            ("https://167772161/", [false, false, true]),
            ("https://0x7f.1/", [false, true, true]),
            ("https://[fc00::1]/", [false, false, true]),
            ("https://[::ffff:10.0.0.1]/", [false, false, true]),
            ("http://169.254.169.254/latest", [false; 3]),
            ("https://[::ffff:169.254.169.254]/", [false; 3]),
            ("https://0.0.0.0/", [false; 3]),
            ("https://me:secret@example.org/", [false; 3]),
            ("https://example.org/#a", [false; 3]),
            ("ftp://example.org/", [false; 3]),
            ("example.org", [false; 3]),
            ("", [false; 3]),
        ];
        for (url, expected) in cases {
            let networks = [Networks::Public, Networks::Loopback, Networks::Private];
            assert_eq!(networks.map(|networks| is_accepted(url, networks)), expected, "{url}");
        }
    }

    #[test]
    fn check_covers_all_addresses_of_host() {
        let target = Target::parse("https://example.org/", Networks::Loopback).unwrap();
        let check = |addresses: &[&str]| target.check(addresses.iter().map(|text| text.parse().unwrap())).is_ok();
        assert!(check(&["1.1.1.1", "2606:4700::1111", "64:ff9b::101:101"]));
        for refused in [
            "10.1.2.3",
            "172.31.0.1",
            "192.168.1.1",
            "127.0.0.1",
            "100.64.0.1",
            "224.0.0.1",
            "255.255.255.255",
            "::1",
            "::",
            "fe80::1",
            "fd00::1",
            "2001::1",
            "2001:db8::1",
            "2002:a00:1::",
            "3fff::1",
            "64:ff9b::a00:1",
            "64:ff9b::7f00:1",
            "64:ff9b::a9fe:a9fe",
            "64:ff9b::a83f:8110",
            "64:ff9b:1::101:101",
            "::ffff:127.0.0.1",
        ] {
            assert!(!check(&["1.1.1.1", refused]), "{refused}");
        }
        assert!(!check(&[]));
        assert!(!check(&["168.63.129.16"]));
        let local = Target::parse("http://localhost/", Networks::Loopback).unwrap();
        assert!(local.check(["127.0.0.1".parse().unwrap()]).is_ok());
        assert!(local.check(["1.1.1.1".parse().unwrap()]).is_err());
    }

    #[test]
    fn metadata_services_are_always_refused() {
        let target = Target::parse("http://hooks.example/", Networks::Private).unwrap();
        let is_allowed = |address: &str| target.check([address.parse().unwrap()]).is_ok();
        for refused in [
            "169.254.169.254",
            "100.100.100.200",
            "168.63.129.16",
            "192.0.0.192",
            "fe80::a9fe:a9fe",
            "fd00:ec2::254",
            "fd20:ce::254",
            "fd00:42::42",
            "::ffff:169.254.169.254",
            "::a9fe:a9fe",
            "64:ff9b::a9fe:a9fe",
            "64:ff9b::6464:64c8",
            "64:ff9b:1::a9fe:a9fe",
            "64:ff9b:1:a9fe:a9:fe00::",
            "2002:a9fe:a9fe::1",
            "::",
            "0.0.0.0",
        ] {
            assert!(!is_allowed(refused), "{refused}");
        }
        for fine in [
            "10.0.0.1",
            "100.64.0.1",
            "::1",
            "fd00::1",
            "64:ff9b::a00:1",
            "64:ff9b:1::a00:1",
            "1.1.1.1",
        ] {
            assert!(is_allowed(fine), "{fine}");
        }
    }
}
