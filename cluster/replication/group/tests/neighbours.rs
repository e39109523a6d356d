//! Clients that share a group's queue and the node's working memory.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use prost::Message as _;
use tokio::time::{sleep, timeout};
use weir_budget::{Client, Kind, Pool, Reservation};
use weir_consensus::peer::{Addresses, MemoryPermit, Method, Status};
use weir_journal::{Journal, RealDisk};
use weir_protocol::api::HeldRead;
use weir_protocol::{
    Consistency, ContentType, Create, Fault, Lifetime, Payload, Read, ReadError, ReadFrom, StreamName,
};
use weir_storage::command::{self, Batch, Touch};
use weir_storage::contract::Storage;
use weir_storage::{FileOptions, FileStorage, MemoryStorage, Moment, RedbOptions, RedbStorage};

use super::remote::{PATIENCE, World, context, journal_options};
use super::stalled_disk::open_replica;
use crate::base::codec::read_response_to_pb;
use crate::base::limits::MAX_WAITING_PROPOSALS;
use crate::replication::group::{Group, NodeContext};

/// The size of a message that needs a second, larger reservation.
const LARGE: u64 = 1_500_000;

fn name() -> StreamName {
    StreamName::new("s").unwrap()
}

fn store_large_message(store: &dyn Storage) {
    let create = Create {
        content_type: Some(ContentType::parse("text/plain").unwrap()),
        lifetime: Lifetime::Forever,
        payload: Payload::single(Bytes::from(vec![b'x'; LARGE as usize])).unwrap(),
        closed: false,
        fork: None,
    };
    let mut batch = Batch::of([command::Create::new(name(), create)], Moment::default());
    batch.durable = true;
    store.apply(batch).unwrap();
}

async fn read(client: &Client, group: &Group) -> Result<HeldRead, ReadError> {
    let read = Read {
        from: ReadFrom::Start,
        max_bytes: 1000,
        consistency: Consistency::Eventual,
        renews: false,
    };
    group
        .reader
        .read(client, &name(), read, &mut MemoryPermit::default())
        .await
}

#[tokio::test]
async fn full_queue_refuses_only_its_client() {
    let world = World::new().await;
    let group = &world.groups[0];
    let write =
        |client| Box::pin(async move { group.writer.propose(&Client::named(client), Touch::new(name())).await });
    // This task never yields, so no write leaves the queue.
    let mut queued = Vec::new();
    for _ in 0..MAX_WAITING_PROPOSALS {
        let mut waiting = write("noisy");
        assert!(waiting.as_mut().now_or_never().is_none());
        queued.push(waiting);
    }
    assert_eq!(write("noisy").now_or_never(), Some(Err(Fault::Overloaded)));
    for _ in 0..100 {
        assert!(write("quiet").now_or_never().is_none());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_message_is_loaded_within_working_memory() {
    let dir = tempfile::tempdir().unwrap();
    let redb = RedbOptions {
        path: dir.path().join("streams.redb"),
        cache_bytes: 1 << 20,
        waits_for_space: true,
    };
    let files = FileOptions {
        dir: dir.path().join("files"),
    };
    let stores: [(&str, Arc<dyn Storage>); 3] = [
        ("redb", Arc::new(RedbStorage::open(&redb).unwrap())),
        ("file", Arc::new(FileStorage::open(&files).unwrap())),
        ("memory", Arc::new(MemoryStorage::new())),
    ];
    for (kind, store) in stores {
        store_large_message(&*store);
        let journal = Arc::new(
            Journal::open(&dir.path().join(kind), journal_options(), Arc::new(RealDisk))
                .unwrap()
                .0,
        );
        let local = Arc::new(open_replica(Arc::clone(&journal), store).await);
        let budget = Pool::new(Kind::Working, 4 * LARGE, 0);
        let context = NodeContext {
            working_memory: Arc::clone(&budget),
            ..context(journal, Addresses::default())
        };
        let group = Group::start(1, Arc::new(context));
        group.host.set_local(Some(Arc::clone(&local)));
        timeout(PATIENCE, group.writer.propose(Client::node(), Touch::new(name())))
            .await
            .unwrap()
            .unwrap();
        let loaded = Arc::new(());
        let reader = async || {
            let result = read(&Client::named("noisy"), &group).await.unwrap();
            assert_eq!(result.stored_bytes(), LARGE);
            let counted = Arc::clone(&loaded);
            sleep(Duration::from_millis(10)).await;
            let copies = Arc::strong_count(&counted) as u64 - 1;
            assert!(copies * LARGE <= budget.limit() - budget.free(), "{kind}: {copies}");
        };
        join_all((0..12).map(|_| reader())).await;
        assert_eq!(budget.free(), budget.limit(), "{kind}");
        group.host.set_local(None);
        local.replica.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_message_from_another_node_counts_as_working_memory() {
    let world = World::new().await;
    let store = MemoryStorage::new();
    store_large_message(&store);
    let result = store.read(&name(), ReadFrom::Start, 1, Moment::default());
    let reply = Bytes::from(read_response_to_pb(result).encode_to_vec());
    let read_remote = async |client: &Client| {
        let respond = async {
            world.until_asked(Method::Read, 1).await;
            world.take(Method::Read).send(Status::Done, reply.clone()).await;
        };
        tokio::join!(read(client, &world.groups[0]), respond).0
    };
    let budget = &world.groups[0].context().working_memory;
    let noisy = Client::named("noisy");
    let mut others = Reservation::new(&noisy, budget);
    others.force(budget.limit() - LARGE);
    let first = read_remote(&noisy).await.unwrap();
    assert_eq!(read_remote(&noisy).await.err(), Some(Fault::Overloaded.into()));
    read_remote(&Client::named("quiet")).await.unwrap();
    drop(first);
    assert_eq!(budget.free(), LARGE);
}
