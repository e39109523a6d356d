//! HTTP clients for the services that the operator has configured.

use std::net::IpAddr;

use reqwest::{Client, ClientBuilder, Url};

use crate::error::TlsError;
use crate::trust::ClientFiles;
use crate::trust_nobody;

/// Begins a client for the server at `url`, which is `None` if a library chooses it. A server on this machine is reached
/// without a proxy.
///
/// # Errors
/// [`TlsError`].
pub fn http_client(url: Option<&Url>, files: &ClientFiles, protocols: &[&str]) -> Result<ClientBuilder, TlsError> {
    let tls = match files.config(protocols) {
        // A plain address needs no CA, unless it redirects to an encrypted one.
        Err(TlsError::NoSystemRoots) if url.is_some_and(|url| url.scheme() != "https") => trust_nobody(),
        tls => tls?,
    };
    let builder = Client::builder()
        // Firewalls in front of some providers refuse requests without it.
        .user_agent(concat!("weir/", env!("CARGO_PKG_VERSION")))
        .tls_backend_preconfigured(tls);
    let is_here = url.is_some_and(is_this_machine);
    Ok(if is_here { builder.no_proxy() } else { builder })
}

/// Whether the address means this machine.
#[must_use]
pub fn is_this_machine(server: &Url) -> bool {
    let host = server.host_str().unwrap_or_default().trim_matches(['[', ']']);
    match host.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().is_loopback() || ip.is_unspecified(),
        Err(_) => host == "localhost" || host.ends_with(".localhost"),
    }
}
