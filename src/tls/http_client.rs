//! The common setup of outgoing HTTP clients.

use std::error::Error as _;
use std::iter::successors;
use std::net::IpAddr;

use reqwest::{Client, ClientBuilder, Url};

use crate::error::TlsError;
use crate::trust::ClientFiles;
use crate::trust_nobody;

/// Returns a client builder for the server at `url`, which is `None` if a library chooses it. A server on this machine
/// is reached without a proxy. The caller must limit how long a request takes.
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
    // reqwest's default ends a request that a busy server has not read for 30 s, whatever time the caller grants it.
    #[cfg(target_os = "linux")]
    let builder = builder.tcp_user_timeout(None);
    let is_local = url.is_some_and(is_this_machine);
    Ok(if is_local { builder.no_proxy() } else { builder })
}

/// Formats an error with all its causes, since reqwest's own message is the same for a bad certificate and an
/// unreachable server. Omits the URL, which may contain a secret.
#[must_use]
pub fn describe_http_error(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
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
