//! `X-Forwarded-For`, and lists of trusted proxies. The addresses are only parsed.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use http::{HeaderMap, HeaderValue};
use weir_http::{TrustedProxies, parsers};

const PROXY: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Parses the bytes as lines of `X-Forwarded-For`, and as a list of trusted proxies.
///
/// # Panics
/// When the client is not the last address that is not trusted, when a client's own text changes its address, or when a list is
/// judged otherwise than its entries.
pub fn forwarded(data: &[u8]) {
    let lines = data.split(|byte| *byte == b'\n');
    let lines = Vec::from_iter(lines.filter(|line| HeaderValue::from_bytes(line).is_ok()));
    let joined = lines.join(&b',');
    let expected = expected_client(&joined);
    assert_eq!(client(&lines), expected);
    assert_eq!(client(&[&joined]), expected);

    let added = format!("{CLIENT}, {PROXY}").into_bytes();
    assert_eq!(client(&[&joined, &added]), CLIENT);
    assert_eq!(client(&[&[joined, added].join(&b',')]), CLIENT);

    let list = String::from_utf8_lossy(data);
    let first_error = list.split(',').find_map(|entry| TrustedProxies::parse(entry).err());
    assert_eq!(TrustedProxies::parse(&list).err(), first_error);
    assert!(first_error.is_some() || !list.split(',').any(|entry| entry.trim().ends_with("/0")));
}

fn client(lines: &[&[u8]]) -> IpAddr {
    let mut headers = HeaderMap::new();
    for line in lines {
        headers.append(
            "x-forwarded-for",
            HeaderValue::from_bytes(line).expect("HTTP can carry it"),
        );
    }
    let trusted = TrustedProxies::parse("10.0.0.0/8, ::1").expect("these are networks");
    parsers::forwarded_client(&trusted, PROXY, &headers)
}

/// Reads from left to right, unlike the server. `claimed` is whom the entries so far name, if the next one believes them.
fn expected_client(list: &[u8]) -> IpAddr {
    let mut claimed = None;
    for entry in String::from_utf8_lossy(list).split(',') {
        claimed = match address(entry.trim()) {
            Some(proxy) if is_trusted(proxy) => claimed.or(Some(proxy)),
            other => other,
        };
    }
    claimed.unwrap_or(PROXY)
}

fn address(entry: &str) -> Option<IpAddr> {
    if let Ok(with_port) = entry.parse::<SocketAddr>() {
        return Some(with_port.ip());
    }
    match entry.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse().ok(),
        None => entry.parse().ok(),
    }
}

fn is_trusted(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => address.octets()[0] == 10,
        IpAddr::V6(address) => address.is_loopback(),
    }
}
