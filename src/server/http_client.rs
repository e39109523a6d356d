//! Requests to services that the operator has configured: the provider of a JWKS, and the collector of traces.

use std::time::Duration;

use reqwest::{Client, Url};
use weir_tls::{ClientFiles, describe_http_error};

/// A client for the server of `url`.
pub(crate) fn client(url: &Url, files: &ClientFiles, timeout: Duration) -> Result<Client, String> {
    let builder = weir_tls::http_client(Some(url), files, &["h2", "http/1.1"]).map_err(|error| error.to_string())?;
    // A redirect must not downgrade to plain HTTP.
    let builder = builder.https_only(url.scheme() == "https").timeout(timeout);
    // An HTTP/2 connection outlives a request that times out, so the kernel must end it if the server is gone.
    #[cfg(target_os = "linux")]
    let builder = builder.tcp_user_timeout(timeout);
    builder.build().map_err(describe_http_error)
}
