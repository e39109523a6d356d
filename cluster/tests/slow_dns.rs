//! The checks at a node's start wait for slow DNS.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::net::TcpStream;
use weir_cluster::{Connect, Connection, DiskError, Network, OpenError};

use crate::alone::copy;
use crate::support::Place;

/// Longer than the timeout of the checks' calls.
const LOOK_UP_TIME: Duration = Duration::from_millis(1500);

/// Resolves every name to this address.
struct SlowDns(SocketAddr);

impl Connect for SlowDns {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let address: SocketAddr = address.parse().unwrap();
        Box::pin(async move { Ok(Box::new(TcpStream::connect(address).await?) as Box<dyn Connection>) })
    }

    fn look_up(&self, _address: &str) -> Option<BoxFuture<'static, io::Result<Vec<SocketAddr>>>> {
        let address = self.0;
        Some(Box::pin(async move {
            tokio::time::sleep(LOOK_UP_TIME).await;
            Ok(vec![address])
        }))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_is_refused_although_the_name_of_its_original_resolves_slowly() {
    let (mut place, mut elsewhere) = (Place::new().await, Place::new().await);
    let network = Network::Other(Arc::new(SlowDns(place.address.parse().unwrap())));
    let by_name = |options: &mut weir_cluster::NodeOptions| {
        options.groups = 1;
        options.peer_address = "original.test:1".to_owned();
        options.platform.network = network.clone();
    };
    place.open(by_name).await.unwrap().close().await.unwrap();
    copy(place.dir.path(), elsewhere.dir.path());
    let original = place.open(by_name).await.unwrap();
    let refused = elsewhere.open(by_name).await.err();
    assert!(
        matches!(refused, Some(OpenError::Disk(DiskError::Copy(_)))),
        "{refused:?}"
    );
    original.close().await.unwrap();
}
