//! Requests to services that the operator has configured: the provider of a JWKS, and the collector of traces.

use std::time::Duration;

use reqwest::{Client, Url};
use weir_tls::ClientFiles;

/// A client for the server of `url`.
pub(crate) fn client(url: &Url, files: &ClientFiles, timeout: Duration) -> Result<Client, String> {
    let builder = weir_tls::http_client(Some(url), files, &["h2", "http/1.1"]).map_err(|error| error.to_string())?;
    // A redirect must not take the encryption away.
    let builder = builder.https_only(url.scheme() == "https").timeout(timeout);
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
