//! DNS resolution that checks every address of a host.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use hyper_util::client::legacy::connect::dns::Name;
use tower::{BoxError, Service};
use weir_subscription::{Networks, Refusal, Target};

pub(crate) const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Resolves host names.
#[async_trait]
pub trait Resolver: Send + Sync + 'static {
    /// All addresses of a host.
    async fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>>;
}

/// The system's resolver.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemResolver;

#[async_trait]
impl Resolver for SystemResolver {
    async fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let addresses = tokio::net::lookup_host((host, 0)).await?;
        Ok(addresses.map(|address| address.ip()).collect())
    }
}

/// A resolver that fails unless webhooks may reach all addresses of the host.
#[derive(Clone)]
pub(crate) struct CheckedResolver {
    pub(crate) resolver: Arc<dyn Resolver>,
    pub(crate) networks: Networks,
}

impl CheckedResolver {
    /// The addresses of a target's host.
    pub(crate) async fn addresses(&self, target: &Target) -> Result<Vec<IpAddr>, String> {
        let host = target.url.host_str().unwrap_or_default();
        let resolved = tokio::time::timeout(RESOLVE_TIMEOUT, self.resolver.resolve(host)).await;
        let addresses = match resolved {
            Ok(Ok(addresses)) => addresses,
            Ok(Err(error)) => return Err(format!("the host {host} was not found: {error}")),
            Err(_) => return Err(format!("the host {host} was not found in time")),
        };
        let refused = |refusal: Refusal| refusal.to_string();
        target.check(addresses.iter().copied()).map_err(refused)?;
        Ok(addresses)
    }
}

impl Service<Name> for CheckedResolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let resolver = self.clone();
        Box::pin(async move {
            // Only the host matters here: the rest of the URL was checked before the request.
            let target = Target::parse(&format!("https://{}/", name.as_str()), resolver.networks)?;
            let addresses = resolver.addresses(&target).await?;
            let sockets = Vec::from_iter(addresses.into_iter().map(|ip| SocketAddr::from((ip, 0))));
            Ok(sockets.into_iter())
        })
    }
}
