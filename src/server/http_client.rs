//! Requests to services that the operator has configured: the provider of a JWKS, and the collector of traces.

use std::time::Duration;

use reqwest::{Client, Url};
use weir_tls::{ClientFiles, TlsError};

use crate::loopback::is_this_machine;

/// A client for the server of `url`.
pub(crate) fn client(url: &Url, files: &ClientFiles, timeout: Duration) -> Result<Client, String> {
    let is_encrypted = url.scheme() == "https";
    let tls = match files.config(&["h2", "http/1.1"]) {
        Ok(tls) => tls,
        // A plain address needs no CA, unless it redirects to an encrypted one.
        Err(TlsError::NoSystemRoots) if !is_encrypted => weir_tls::trust_nobody(),
        Err(error) => return Err(error.to_string()),
    };
    let builder = Client::builder()
        // Firewalls in front of some providers refuse requests without it.
        .user_agent(concat!("weir/", env!("CARGO_PKG_VERSION")))
        .tls_backend_preconfigured(tls)
        // A redirect must not take the encryption away.
        .https_only(is_encrypted)
        .timeout(timeout);
    let builder = if is_this_machine(url) {
        builder.no_proxy()
    } else {
        builder
    };
    builder.build().map_err(describe)
}

/// An error with all its causes: reqwest's own text does not tell a wrong certificate from a server that is away. The URL is
/// left out, as it may contain a secret.
pub(crate) fn describe(error: reqwest::Error) -> String {
    let error: &dyn std::error::Error = &error.without_url();
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        text = format!("{text}: {cause}");
        next = cause.source();
    }
    text
}
