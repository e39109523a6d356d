//! A stalled disk must neither repeat a write in the log, nor block the runtime.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;
use weir_budget::Client;
use weir_consensus::peer::{Addresses, Network, Peers};
use weir_consensus::raft::testing::write_unless;
use weir_consensus::raft::{RaftSettings, Replica, ReplicaOptions};
use weir_journal::{Journal, RealDisk};
use weir_protocol::{ContentType, Create, Lifetime, Payload, StreamName, Timestamp};
use weir_storage::command::{self, Batch, Touch};
use weir_storage::contract::Storage;
use weir_storage::{MemoryStorage, RedbOptions, RedbStorage};

use super::remote::{CLUSTER, PATIENCE, context, journal_options};
use crate::replication::group::host::store::peek;
use crate::replication::group::{Group, LocalReplica, StoreKind, StreamsState};

/// A journal that writes nothing while `is_stalled` is set.
fn open_journal(dir: &std::path::Path, is_stalled: &Arc<Mutex<bool>>) -> Arc<Journal> {
    let opened = Journal::open_stepped(&dir.join("journal"), journal_options(), Arc::new(RealDisk));
    let (journal, _, stepper) = opened.unwrap();
    write_unless(is_stalled, journal, stepper)
}

/// The only replica of group 1.
pub(super) async fn open_replica(journal: Arc<Journal>, store: Arc<dyn Storage>) -> LocalReplica {
    let machine = StreamsState::open(store, StoreKind::Fixed, Arc::default()).unwrap();
    let machine = Arc::new(machine);
    let peers = Peers::new(CLUSTER.to_owned(), 1, Arc::default(), Network::Tcp, Arc::default());
    let opened = Replica::open(ReplicaOptions {
        guards: Default::default(),
        group: 1,
        replica: 1,
        journal,
        peers: Arc::new(peers),
        machine: Arc::clone(&machine) as Arc<_>,
        settings: RaftSettings {
            heartbeat: Duration::from_millis(300),
            election_timeout: Duration::from_millis(1500),
        },
        keep_log_bytes: 1 << 20,
        initial_members: Some(BTreeMap::from([(1, 1)])),
    });
    LocalReplica::new(opened.await.unwrap(), machine)
}

#[tokio::test(flavor = "multi_thread")]
async fn write_during_disk_stall_is_logged_once() {
    let dir = tempfile::tempdir().unwrap();
    let is_stalled = Arc::new(Mutex::new(false));
    let journal = open_journal(dir.path(), &is_stalled);
    let local = Arc::new(open_replica(Arc::clone(&journal), Arc::new(MemoryStorage::new())).await);
    let group = Group::start(1, Arc::new(context(journal, Addresses::default())));
    group.host.set_local(Some(Arc::clone(&local)));
    let touch = || {
        let group = Arc::clone(&group);
        tokio::spawn(async move {
            group
                .writer
                .propose(Client::node(), Touch::new(StreamName::new("s").unwrap()))
                .await
        })
    };
    timeout(PATIENCE, touch()).await.unwrap().unwrap().unwrap();
    let before = local.replica.observer.status().last_log;

    *is_stalled.lock() = true;
    let writing = touch();
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert!(!writing.is_finished());
    *is_stalled.lock() = false;
    timeout(PATIENCE, writing).await.unwrap().unwrap().unwrap();
    timeout(PATIENCE, touch()).await.unwrap().unwrap().unwrap();
    assert_eq!(local.replica.observer.status().last_log, before + 2);
    group.host.set_local(None);
    local.replica.close().await.unwrap();
}

fn create_large(number: usize) -> Batch {
    let create = Create {
        content_type: Some(ContentType::parse("text/plain").unwrap()),
        lifetime: Lifetime::Forever,
        payload: Payload::single(vec![b'x'; 1 << 20].into()).unwrap(),
        closed: false,
        fork: None,
    };
    let name = StreamName::new(&format!("s{number}")).unwrap();
    Batch::of([command::Create::new(name, create)], Timestamp::from_millis(1).into())
}

#[tokio::test]
async fn peek_leaves_the_runtime_only_if_the_store_may_block() {
    let dir = tempfile::tempdir().unwrap();
    let options = RedbOptions {
        path: dir.path().join("store.redb"),
        cache_bytes: 1 << 20,
        waits_for_space: true,
    };
    let store: Arc<dyn Storage> = Arc::new(RedbStorage::open(&options).unwrap());
    let reader = || peek(Arc::clone(&store), |_| Ok(thread::current().id()));
    assert_eq!(reader().await.unwrap(), thread::current().id());

    for number in (0..100).take_while(|_| !store.may_block()) {
        store.apply(create_large(number)).unwrap();
    }
    assert_ne!(reader().await.unwrap(), thread::current().id());
}
