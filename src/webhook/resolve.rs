//! DNS resolution that checks every address of a host.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use hyper_util::client::legacy::connect::dns::Name;
use tokio::sync::Semaphore;
use tower::{BoxError, Service};
use weir_budget::{Client, Kind, Pool};
use weir_subscription::{Networks, Refusal, Target};

pub(crate) const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// With the pool's margin, this is less than the threads that reads leave to other blocking calls.
const MAX_LOOKUPS: u64 = 32;

/// One host whose name server hangs must not take all look-ups of its tenant.
const MAX_LOOKUPS_PER_HOST: usize = 8;

/// The hosts that are being looked up, each with the name of its client.
static HOSTS: Mutex<BTreeMap<String, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());

static LOOKUPS: LazyLock<Arc<Pool>> = LazyLock::new(|| Pool::new(Kind::Lookups, MAX_LOOKUPS, 0));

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
        let target = (host.to_owned(), 0);
        let addresses = look_up(host, move || target.to_socket_addrs()).await??;
        Ok(addresses.map(|address| address.ip()).collect())
    }
}

/// Runs a blocking look-up. It cannot be cancelled, so its places go with it.
async fn look_up<T: Send + 'static>(host: &str, call: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let turn = turns_of(host).acquire_owned().await;
    let place = LOOKUPS.reserve(1).await;
    let task = tokio::task::spawn_blocking(move || {
        let _places = (turn, place);
        call()
    });
    Ok(task.await?)
}

fn turns_of(host: &str) -> Arc<Semaphore> {
    let mut hosts = HOSTS.lock().unwrap_or_else(PoisonError::into_inner);
    hosts.retain(|_, turns| Arc::strong_count(turns) > 1);
    let turns = hosts.entry(format!("{host} {}", Client::current().name()));
    Arc::clone(turns.or_insert_with(|| Arc::new(Semaphore::new(MAX_LOOKUPS_PER_HOST))))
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

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn hanging_lookups_take_few_threads_and_leave_some_to_others() {
        let slow = Client::named("slow");
        let mut releases = Vec::new();
        for (hosts, threads) in [(1, MAX_LOOKUPS_PER_HOST as u64), (100, MAX_LOOKUPS)] {
            for number in 0..100 {
                let (release, hang) = mpsc::channel::<()>();
                releases.push(release);
                let host = (number % hosts).to_string();
                let lookup = slow.clone().run(look_up(&host, move || hang.recv()));
                assert!(tokio::time::timeout(Duration::from_millis(1), lookup).await.is_err());
            }
            assert_eq!(LOOKUPS.held_by(&slow), threads);
        }
        Client::named("other").run(look_up("healthy", || ())).await.unwrap();
    }
}
