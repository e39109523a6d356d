//! DNS resolution that checks every address of a host.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use async_trait::async_trait;
use hyper_util::client::legacy::connect::dns::Name;
use tokio::sync::oneshot;
use tower::{BoxError, Service};
use weir_budget::{Client, Kind, Pool};
use weir_subscription::{Networks, Refusal, Target};

use crate::senders::Senders;

pub(crate) const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// More than the webhooks that one tenant may have in flight, so that a host whose name server hangs holds up no other.
const MAX_LOOKUPS: u64 = 512;

static LOOKUPS: LazyLock<Arc<Pool>> = LazyLock::new(|| Pool::new(Kind::Lookups, MAX_LOOKUPS, 0));

/// Resolves host names.
#[async_trait]
pub trait Resolver: Send + Sync + 'static {
    /// All addresses of a host. The look-up counts for `client`.
    async fn resolve(&self, client: &Client, host: &str) -> io::Result<Vec<IpAddr>>;
}

/// The system's resolver.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemResolver;

#[async_trait]
impl Resolver for SystemResolver {
    async fn resolve(&self, client: &Client, host: &str) -> io::Result<Vec<IpAddr>> {
        let target = (host.to_owned(), 0);
        let addresses = look_up(client, move || target.to_socket_addrs()).await??;
        Ok(addresses.map(|address| address.ip()).collect())
    }
}

/// Runs a blocking look-up. It may hang and cannot be cancelled, so it must not take one of the threads that the stores need.
async fn look_up<T: Send + 'static>(client: &Client, call: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let place = LOOKUPS.reserve(client, 1).await;
    let (done, result) = oneshot::channel();
    thread::Builder::new().name("weir-dns".to_owned()).spawn(move || {
        let _place = place;
        let _ = done.send(call());
    })?;
    result.await.map_err(io::Error::other)
}

/// A resolver that fails unless webhooks may reach all addresses of the host.
#[derive(Clone)]
pub(crate) struct CheckedResolver {
    pub(crate) resolver: Arc<dyn Resolver>,
    pub(crate) networks: Networks,
    pub(crate) senders: Arc<Senders>,
}

impl CheckedResolver {
    /// The addresses of a target's host.
    pub(crate) async fn addresses(&self, client: &Client, target: &Target) -> Result<Vec<IpAddr>, String> {
        let host = target.url.host_str().unwrap_or_default();
        let resolved = tokio::time::timeout(RESOLVE_TIMEOUT, self.resolver.resolve(client, host)).await;
        let addresses = match resolved {
            Ok(Ok(addresses)) => addresses,
            Ok(Err(error)) => return Err(format!("the host {host} was not found: {error}")),
            Err(_) => return Err(format!("the DNS lookup of the host {host} timed out")),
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
        let client = self.senders.latest(name.as_str());
        Box::pin(async move {
            // Only the host matters here: the rest of the URL was checked before the request.
            let target = Target::parse(&format!("https://{}/", name.as_str()), resolver.networks)?;
            let addresses = resolver.addresses(&client, &target).await?;
            let sockets = Vec::from_iter(addresses.into_iter().map(|ip| SocketAddr::from((ip, 0))));
            Ok(sockets.into_iter())
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::time::timeout;

    use super::*;

    #[test]
    fn hanging_lookup_takes_no_thread_of_the_runtime() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.max_blocking_threads(1).enable_time();
        builder.build().unwrap().block_on(async {
            let (_release, hang) = mpsc::channel::<()>();
            assert!(
                timeout(Duration::from_millis(1), look_up(Client::node(), move || hang.recv()))
                    .await
                    .is_err()
            );
            assert!(LOOKUPS.used() > 0, "it counts until it ends");
            let other = timeout(Duration::from_secs(60), tokio::task::spawn_blocking(|| ()));
            assert!(other.await.is_ok());
        });
    }
}
