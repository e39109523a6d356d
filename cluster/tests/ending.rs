//! Graceful shutdown of a node.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use parking_lot::{Condvar, Mutex};
use redb::StorageBackend;
use weir_budget::Client;
use weir_cluster::Node;
use weir_protocol::WriteOptions;
use weir_storage::{RealFiles, StoreFiles};
use weir_test_kit::wait::{IN_PROCESS_PATIENCE, eventually_async};

use crate::support::{Place, append_text, create_text, name, three, until_led};

const GROUPS: u64 = 16;

/// How many stores are to be synced at the same time.
const TOGETHER: usize = 6;

/// Files on a disk that finishes no sync, once it is slow, before so many have begun.
#[derive(Debug, Clone, Default)]
struct SlowDisk(Arc<Syncs>);

#[derive(Debug, Default)]
struct Syncs {
    /// Ends when a sync has waited in vain for the others.
    is_slow: AtomicBool,
    begun: Mutex<usize>,
    more: Condvar,
}

impl StoreFiles for SlowDisk {
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
        Ok(Box::new(SlowFile(RealFiles.open(path)?, Arc::clone(&self.0))))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealFiles.remove(path)
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        RealFiles.sync(path)
    }

    fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFiles.replace(from, to)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        RealFiles.free_bytes(dir)
    }
}

#[derive(Debug)]
struct SlowFile(Box<dyn StorageBackend>, Arc<Syncs>);

impl StorageBackend for SlowFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        let syncs = &self.1;
        if syncs.is_slow.load(Ordering::SeqCst) {
            let mut begun = syncs.begun.lock();
            *begun += 1;
            syncs.more.notify_all();
            let waited = (syncs.more).wait_while_for(&mut begun, |begun| *begun < TOGETHER, IN_PROCESS_PATIENCE);
            if waited.timed_out() {
                syncs.is_slow.store(false, Ordering::SeqCst);
            }
        }
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
}

/// One after the other, a thousand of them would take longer than an operator waits.
#[tokio::test(flavor = "multi_thread")]
async fn shutdown_closes_groups_concurrently() {
    let (mut place, disk) = (Place::new().await, SlowDisk::default());
    let files = Arc::new(disk.clone());
    let node = place.open(|options| {
        options.groups = GROUPS;
        options.replication_factor = 1;
        options.platform.files = files;
    });
    let node = node.await.unwrap();
    until_led(&node).await;
    for stream in 0..4 * GROUPS {
        let stream = name(&format!("s/{stream}"));
        node.streams()
            .create(Client::node(), &stream, create_text(), WriteOptions::default())
            .await
            .unwrap();
    }
    disk.0.is_slow.store(true, Ordering::SeqCst);
    node.close().await.unwrap();
    let begun = *disk.0.begun.lock();
    assert!(begun >= TOGETHER, "{begun} stores were synced");
    assert!(disk.0.is_slow.load(Ordering::SeqCst), "one waited for the other");
}

/// A replica closes while appends, votes and heartbeats are on their way to it. Its `Place` checks the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_and_shutdown_under_load_log_no_error() {
    let (mut places, mut nodes) = three().await;
    let names: Vec<_> = (0..12).map(|number| name(&number.to_string())).collect();
    for stream in &names {
        nodes[0]
            .streams()
            .create(Client::node(), stream, create_text(), WriteOptions::default())
            .await
            .unwrap();
    }
    let load = |node: &Node| {
        let streams = node.streams();
        let writers = names.clone().into_iter().map(move |stream| {
            let streams = Arc::clone(&streams);
            async move {
                loop {
                    let _ = streams
                        .append(Client::node(), &stream, append_text("x"), WriteOptions::default())
                        .await;
                    tokio::task::yield_now().await;
                }
            }
        });
        join_all(writers)
    };
    for at in 0..3 {
        let node = nodes.remove(at);
        tokio::select! {
            _ = load(&nodes[0]) => {}
            closed = node.close() => closed.unwrap(),
        }
        drop(node);
        nodes.insert(at, places[at].open(|_| {}).await.unwrap());
        eventually_async("the node has caught up", || async {
            nodes[at].admin().local.is_ready()
        })
        .await;
    }
    tokio::select! {
        _ = load(&nodes[0]) => {}
        closed = join_all(nodes.iter().map(Node::close)) => closed.into_iter().for_each(Result::unwrap),
    }
}
