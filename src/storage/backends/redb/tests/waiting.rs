//! One thread waits for the disk, and others must not wait for that thread.

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use ::redb::StorageBackend;
use weir_protocol::StreamName;

use super::may_block::{append, create};
use crate::backends::redb::{RealFiles, RedbOptions, RedbStorage, StoreFiles};
use crate::contract::{Maintenance as _, Queries as _, Storage};
use crate::types::moment::Moment;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Signals the sender, and then waits on the receiver.
type Gate = (Sender<()>, Receiver<()>);

thread_local! {
    /// For the thread's next read of a file, and for its next sync.
    static READ_GATE: RefCell<Option<Gate>> = const { RefCell::new(None) };
    static SYNC_GATE: RefCell<Option<Gate>> = const { RefCell::new(None) };
}

fn pass(gate: Option<Gate>) {
    if let Some((reached, go_on)) = gate {
        reached.send(()).unwrap();
        go_on.recv().unwrap();
    }
}

#[derive(Debug)]
struct GatedFiles;

#[derive(Debug)]
struct GatedFile(Box<dyn StorageBackend>);

impl StoreFiles for GatedFiles {
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
        Ok(Box::new(GatedFile(RealFiles.open(path)?)))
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

impl StorageBackend for GatedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        pass(READ_GATE.take());
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        pass(SYNC_GATE.take());
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
}

/// A store with more in its memtable than its cache and its file hold.
fn filled(dir: &tempfile::TempDir) -> Arc<RedbStorage> {
    let options = RedbOptions {
        path: dir.path().join("store.redb"),
        cache_bytes: 1 << 20,
        waits_for_space: true,
    };
    let storage = Arc::new(RedbStorage::open_in(&options, Arc::new(GatedFiles)).unwrap());
    create(&storage);
    for _ in 0..16 {
        append(&storage);
    }
    storage
}

/// The async runtime asks these questions.
#[test]
fn memtables_can_be_looked_at_while_a_read_waits_for_a_growing_file() {
    let dir = tempfile::tempdir().unwrap();
    let storage = &filled(&dir);
    let ((reached, has_reached), (go_on, may_go_on)) = (channel(), channel());
    let (done, is_done) = channel();
    thread::scope(|scope| {
        scope.spawn(move || {
            SYNC_GATE.set(Some((reached, may_go_on)));
            storage.checkpoint().unwrap();
        });
        has_reached.recv_timeout(TIMEOUT).unwrap();
        let read = scope.spawn(|| storage.head(&StreamName::new("s").unwrap(), Moment::default()));
        // Nothing tells when the read has begun to wait.
        thread::sleep(Duration::from_millis(200));
        scope.spawn(move || done.send((storage.store.is_in_memtable("s"), storage.store.changed_streams())));
        let seen = is_done.recv_timeout(TIMEOUT);
        go_on.send(()).unwrap();
        assert_eq!(seen, Ok((true, 1)));
        assert_eq!(read.join().unwrap().unwrap().next_offset.position(), 16 << 20);
    });
}

/// A store on a full disk is measured before it is copied, which reads all of it.
#[test]
fn checkpoint_does_not_wait_for_measurement() {
    let dir = tempfile::tempdir().unwrap();
    let storage = filled(&dir);
    storage.checkpoint().unwrap();

    let ((reached, has_reached), (go_on, may_go_on)) = (channel(), channel());
    let measured = Arc::clone(&storage);
    let measuring = thread::spawn(move || {
        READ_GATE.set(Some((reached, may_go_on)));
        measured.replica().unwrap().shrink()
    });
    has_reached.recv_timeout(TIMEOUT).unwrap();
    append(&storage);
    let (done, is_done) = channel();
    let saved = Arc::clone(&storage);
    thread::spawn(move || done.send(saved.checkpoint()));
    is_done.recv_timeout(TIMEOUT).expect("the checkpoint waits").unwrap();
    go_on.send(()).unwrap();
    measuring.join().unwrap().unwrap();
}
