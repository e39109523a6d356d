//! A disk with too few operations for the load.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use redb::StorageBackend;
use weir_budget::Client;
use weir_cluster::{MemoryBudget, Node};
use weir_protocol::reason::FaultReason;
use weir_protocol::{CreateError, StreamName, WriteOptions};
use weir_storage::{RealFiles, StoreFiles};
use weir_test_kit::wait::eventually_async;

use crate::support::{append, create_text, name, places, until_led};

/// The memtables get a sixteenth of this.
const MEMORY_BYTES: u64 = 128 << 20;

/// A disk that is always busy with the stores. While it is behind, no memtable can be written.
#[derive(Debug)]
struct BusyDisk {
    began: Instant,
    is_behind: AtomicBool,
}

impl StoreFiles for BusyDisk {
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
        RealFiles.open(path)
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
        if self.is_behind.load(Ordering::SeqCst) {
            return Ok(0);
        }
        RealFiles.free_bytes(dir)
    }

    fn disk_time(&self) -> Duration {
        self.began.elapsed()
    }
}

async fn refuses_streams(node: &Node) -> bool {
    let stream = name(&uuid::Uuid::new_v4().to_string());
    let Err(error) = node
        .streams()
        .create(Client::node(), &stream, create_text(), WriteOptions::default())
        .await
    else {
        return false;
    };
    assert_eq!(error, CreateError::Fault(FaultReason::DiskLimit.fault()).into());
    true
}

async fn append_to_all(node: &Node, streams: &[StreamName], bytes: usize) {
    let text = "x".repeat(bytes);
    for some in streams.chunks(100) {
        join_all(some.iter().map(|stream| append(node, stream.as_str(), &text))).await;
    }
}

async fn disk_warnings(node: &Node) -> usize {
    let warnings = node.admin().overview.status().await.warnings;
    warnings.iter().filter(|text| text.contains("IOPS")).count()
}

/// Only one of the nodes has the group, so the others know of its disk from their pings.
#[tokio::test(flavor = "multi_thread")]
async fn new_streams_are_refused_at_the_limit_and_running_ones_go_on() {
    let disk = Arc::new(BusyDisk {
        began: Instant::now(),
        is_behind: AtomicBool::new(false),
    });
    let (mut places, addresses) = places(3).await;
    let opened = places.iter_mut().map(|place| async {
        let opened = place.open(|options| {
            options.nodes.clone_from(&addresses);
            options.groups = 1;
            options.replication_factor = 1;
            options.platform.files = Arc::clone(&disk) as Arc<dyn StoreFiles>;
            options.memory = MemoryBudget::new(MEMORY_BYTES);
        });
        opened.await.unwrap()
    });
    let nodes = join_all(opened).await;
    until_led(&nodes[0]).await;
    let streams = nodes[0].streams();

    disk.is_behind.store(true, Ordering::SeqCst);
    let running = Vec::from_iter((0..1100).map(|number| name(&format!("running/{number}"))));
    for some in running.chunks(100) {
        let created = join_all(
            some.iter()
                .map(|stream| streams.create(Client::node(), stream, create_text(), WriteOptions::default())),
        )
        .await;
        assert!(created.iter().all(Result::is_ok));
    }
    assert!(!refuses_streams(&nodes[0]).await, "the memtables have room");
    append_to_all(&nodes[0], &running, 6 << 10).await;
    // The node looks at its memtables once a second, or more often.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(!refuses_streams(&nodes[0]).await, "a checkpoint may take this long");
    append_to_all(&nodes[0], &running, 4 << 10).await;

    for node in &nodes {
        eventually_async("new streams are refused", || refuses_streams(node)).await;
        append(node, "running/1", "token").await;
        node.streams()
            .create(Client::node(), &running[1], create_text(), WriteOptions::default())
            .await
            .unwrap();
    }
    assert_eq!(disk_warnings(&nodes[0]).await, 1);

    disk.is_behind.store(false, Ordering::SeqCst);
    for node in &nodes {
        eventually_async("new streams are accepted", || async { !refuses_streams(node).await }).await;
    }
}
