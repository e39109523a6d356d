//! Opens connections to receivers.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use rustls::ClientConfig;
use tower::{BoxError, Service};

use crate::resolve::{CheckedResolver, RESOLVE_TIMEOUT};

/// Covers the DNS lookup, the TCP connection and the TLS handshake.
const CONNECT_TIMEOUT: Duration = RESOLVE_TIMEOUT.saturating_add(Duration::from_secs(5));

/// A receiver may work for minutes, for which a NAT gateway must keep the connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_PROBES: u32 = 3;

type Inner = HttpsConnector<HttpConnector<CheckedResolver>>;

#[derive(Clone)]
pub(crate) struct Connector(Inner);

impl Connector {
    pub(crate) fn new(resolver: CheckedResolver, tls: ClientConfig) -> Self {
        let mut tcp = HttpConnector::new_with_resolver(resolver);
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        // This one is divided among a host's addresses.
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        tcp.set_keepalive(Some(KEEPALIVE_INTERVAL));
        tcp.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
        tcp.set_keepalive_retries(Some(KEEPALIVE_PROBES));
        Self(HttpsConnector::from((tcp, tls)))
    }
}

impl Service<Uri> for Connector {
    type Response = <Inner as Service<Uri>>::Response;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connecting = tokio::time::timeout(CONNECT_TIMEOUT, self.0.call(uri));
        Box::pin(async { connecting.await.map_err(|_| "operation timed out")? })
    }
}
