//! A node whose stores cannot write, while its journal can.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RwLock;
use redb::StorageBackend;
use weir_budget::Client;
use weir_cluster::Node;
use weir_protocol::{AppendError, Consistency, Fault, Precondition, WriteOptions};
use weir_storage::{RealFiles, StoreFiles};
use weir_test_kit::wait::eventually_async;

use crate::support::{Place, append, append_text, create_text, name, read_all, replicas_are_equal};

#[derive(Debug, Clone, Default)]
struct Files {
    is_over_quota: Arc<AtomicBool>,
    creations: Arc<AtomicU64>,
    /// Writes hang while this is locked.
    hang: Arc<RwLock<()>>,
}

impl StoreFiles for Files {
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
        if path.ends_with("streams.redb.new") {
            self.creations.fetch_add(1, Ordering::Relaxed);
        }
        Ok(Box::new(File(RealFiles.open(path)?, self.clone())))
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
struct File(Box<dyn StorageBackend>, Files);

impl StorageBackend for File {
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
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        drop(self.1.hang.read());
        if self.1.is_over_quota.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        self.0.write(offset, data)
    }
}

async fn open(place: &mut Place, files: &Files) -> Node {
    let opened = place.open(|options| {
        options.groups = 1;
        options.platform.files = Arc::new(files.clone());
    });
    opened.await.unwrap()
}

async fn create(node: &Node, stream: &str) {
    node.streams()
        .create(Client::node(), &name(stream), create_text(), WriteOptions::default())
        .await
        .unwrap();
}

async fn until_cause(node: &Node, cause: Option<&str>) {
    eventually_async("the status changes", || async {
        node.admin().local.node_health().cause.as_deref() == cause
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quota_refuses_appends_while_reads_deletes_and_restarts_go_on() {
    let mut place = Place::new().await;
    let files = Files::default();
    let mut node = open(&mut place, &files).await;
    for stream in ["a", "first", "second"] {
        create(&node, stream).await;
    }
    append(&node, "a", "kept").await;
    files.is_over_quota.store(true, Ordering::Relaxed);
    node.streams()
        .delete(Client::node(), &name("first"), Precondition::default())
        .await
        .unwrap();
    for is_restarted in [false, true] {
        until_cause(&node, Some("disk-full")).await;
        assert!(node.admin().local.is_ready());
        eventually_async("the node refuses writes", || async {
            node.admin().local.report().refuses_writes
        })
        .await;
        let refused = node
            .streams()
            .append(Client::node(), &name("a"), append_text("lost"), WriteOptions::default())
            .await;
        assert_eq!(refused, Err(AppendError::Fault(Fault::StorageFull).into()));
        assert_eq!(read_all(&node, "a", Consistency::Linearizable).await, "kept");
        if !is_restarted {
            node.streams()
                .delete(Client::node(), &name("second"), Precondition::default())
                .await
                .unwrap();
            node.close().await.unwrap();
            drop(node);
            node = open(&mut place, &files).await;
        }
    }

    files.is_over_quota.store(false, Ordering::Relaxed);
    until_cause(&node, None).await;
    append(&node, "a", " more").await;
    assert_eq!(read_all(&node, "a", Consistency::Linearizable).await, "kept more");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[expect(clippy::await_holding_lock, reason = "only the store's writes wait for it")]
async fn hung_store_makes_a_single_node_unready() {
    let mut place = Place::new().await;
    let files = Files::default();
    let node = open(&mut place, &files).await;
    create(&node, "a").await;
    let hang = files.hang.write();
    let streams = node.streams();
    let writer = tokio::spawn(async move {
        let text = "x".repeat(1 << 20);
        while streams
            .append(Client::node(), &name("a"), append_text(&text), WriteOptions::default())
            .await
            .is_ok()
        {}
    });
    until_cause(&node, Some("storage-hung")).await;
    writer.abort();
    assert!(!node.admin().local.is_ready());
    assert!(!node.admin().overview.status().await.settled);
    let warnings = node.admin().overview.status().await.warnings;
    assert!(
        warnings.iter().any(|warning| warning.contains("has applied nothing")),
        "{warnings:?}"
    );

    drop(hang);
    until_cause(&node, None).await;
    append(&node, "a", "x").await;
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn new_replica_waits_for_space() {
    let mut first_place = Place::new().await;
    let first = open(&mut first_place, &Files::default()).await;
    create(&first, "a").await;
    append(&first, "a", "kept").await;
    let files = Files::default();
    files.is_over_quota.store(true, Ordering::Relaxed);
    let mut place = Place::new().await;
    let joining = place.open(|options| {
        options.groups = 1;
        options.join = vec![first_place.address.clone()];
        options.platform.files = Arc::new(files.clone());
    });
    let full = joining.await.unwrap();
    eventually_async("the node tries again", || async {
        files.creations.load(Ordering::Relaxed) > 1
    })
    .await;
    assert_eq!(read_all(&full, "a", Consistency::Linearizable).await, "kept");
    assert!(!full.admin().local.is_ready());

    files.is_over_quota.store(false, Ordering::Relaxed);
    until_cause(&full, None).await;
    replicas_are_equal(&[first, full]).await;
}
