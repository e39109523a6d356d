//! Recognizes URLs of this machine, which are reached without a proxy.

use std::net::IpAddr;

use reqwest::Url;

/// Whether the address means this machine.
pub fn is_this_machine(server: &Url) -> bool {
    let host = server.host_str().unwrap_or_default().trim_matches(['[', ']']);
    match host.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().is_loopback() || ip.is_unspecified(),
        Err(_) => host == "localhost" || host.ends_with(".localhost"),
    }
}
