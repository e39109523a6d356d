//! A write to a stream whose pages are not cached.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use redb::StorageBackend;
use weir_budget::Client;
use weir_protocol::WriteOptions;
use weir_storage::{RealFiles, StoreFiles};
use weir_test_kit::wait::eventually_async;

use crate::hanging_disk::HangingDisk;
use crate::support::{Place, append, append_text, create_text, name, until_led};

const COLD_STREAM: &str = "old/1500-x";

/// Notices when the page with the record of [`COLD_STREAM`] is read.
#[derive(Debug, Clone, Default)]
struct Files {
    has_read_record: Arc<AtomicBool>,
}

impl StoreFiles for Files {
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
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
        self.0.read(offset, out)?;
        let wanted = COLD_STREAM.as_bytes();
        if out.windows(wanted.len()).any(|bytes| bytes == wanted) {
            self.1.has_read_record.store(true, Ordering::SeqCst);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn record_is_read_while_the_journal_writes_its_entry() {
    let mut place = Place::new().await;
    let node = place.open(|options| options.groups = 1).await.unwrap();
    let streams = node.streams();
    let names = Vec::from_iter((1000..2000).map(|number| name(&format!("old/{number}-x"))));
    for some in names.chunks(100) {
        let created = join_all(
            some.iter()
                .map(|stream| streams.create(Client::node(), stream, create_text(), WriteOptions::default())),
        )
        .await;
        assert!(created.iter().all(Result::is_ok));
    }
    node.close().await.unwrap();
    drop((streams, node));

    let (files, disk) = (Files::default(), HangingDisk::default());
    let opened = place.open(|options| {
        options.groups = 1;
        options.platform.files = Arc::new(files.clone());
        options.platform.disk = Arc::new(disk.clone());
    });
    let node = opened.await.unwrap();
    until_led(&node).await;
    append(&node, "old/1000-x", "token").await;
    let has_read_record = || files.has_read_record.load(Ordering::SeqCst);
    files.has_read_record.store(false, Ordering::SeqCst);

    let hang = disk.hang();
    let streams = node.streams();
    let waiting = tokio::spawn(async move {
        streams
            .append(
                Client::node(),
                &name(COLD_STREAM),
                append_text("token"),
                WriteOptions::default(),
            )
            .await
    });
    eventually_async("the record is read", || async { has_read_record() }).await;
    assert!(!waiting.is_finished());
    drop(hang);
    waiting.await.unwrap().unwrap();
}
