//! When applying might block.

use bytes::Bytes;
use weir_protocol::{Append, ContentType, Create, Lifetime, Payload, StreamName, Timestamp};

use crate::backends::redb::{RedbOptions, RedbStorage};
use crate::contract::{Maintenance as _, Queries as _, Storage as _};
use crate::types::command::{self, Batch, Command};

const APPENDED_BYTES: usize = 1 << 20;

pub(super) fn open(dir: &tempfile::TempDir) -> RedbStorage {
    let options = RedbOptions {
        path: dir.path().join("store.redb"),
        cache_bytes: 1 << 20,
        waits_for_space: true,
    };
    RedbStorage::open(&options).unwrap()
}

pub(crate) fn apply(storage: &RedbStorage, op: Command) {
    let batch = Batch::of([op], Timestamp::from_millis(1).into());
    storage.apply(batch).unwrap();
}

pub(crate) fn create(storage: &RedbStorage) {
    let create = Create {
        content_type: Some(ContentType::parse("text/plain").unwrap()),
        lifetime: Lifetime::Forever,
        payload: Payload::empty(),
        closed: false,
        fork: None,
    };
    apply(
        storage,
        command::Create::new(StreamName::new("s").unwrap(), create).into(),
    );
}

pub(super) fn append(storage: &RedbStorage) {
    append_bytes(storage, APPENDED_BYTES);
}

pub(crate) fn append_bytes(storage: &RedbStorage, bytes: usize) {
    let append = Append {
        content_type: Some(ContentType::parse("text/plain").unwrap()),
        payload: Payload::single(Bytes::from(vec![b'x'; bytes])).unwrap(),
        close: false,
        stream_seq: None,
        producer: None,
    };
    apply(
        storage,
        command::Append::new(StreamName::new("s").unwrap(), append).into(),
    );
}

#[test]
fn flushes_and_compactions_may_block() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(&dir);
    create(&storage);
    assert!(!storage.may_block());
    storage
        .store
        .write(|_| {
            assert!(storage.may_block());
            Ok(())
        })
        .unwrap();
    assert!(!storage.may_block());
    let file = storage.store.lock_file().unwrap();
    assert!(storage.may_block());
    drop(file);
    assert!(!storage.may_block());
    // A frozen memtable that is not being written yet blocks nothing.
    let pending = storage.replica().unwrap().try_checkpoint(Bytes::new()).unwrap();
    assert!(!storage.may_block());
    pending().unwrap();
    assert!(!storage.may_block());
}

#[test]
fn may_block_is_true_before_memtable_flush() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(&dir);
    create(&storage);
    let mut quick = 0;
    while !storage.may_block() {
        append(&storage);
        quick += 1;
        assert!(quick < 100);
    }
    assert!(quick > 16, "{quick} batches");
    let memtable = storage.replica().unwrap().memtable_bytes();
    while storage.replica().unwrap().memtable_bytes() >= memtable {
        assert!(storage.may_block());
        append(&storage);
    }
    assert!(!storage.may_block());
}

#[test]
fn checkpoint_begins_during_maintenance_and_precedes_its_next_step() {
    let dir = tempfile::tempdir().unwrap();
    let storage = &open(&dir);
    create(storage);
    let (begun, has_begun) = std::sync::mpsc::channel();
    let pending = std::thread::scope(|scope| {
        let _step = storage.store.lock_file().unwrap();
        // Batches wait for this call.
        scope.spawn(move || drop(begun.send(storage.replica().unwrap().try_checkpoint(Bytes::new()))));
        has_begun.recv_timeout(std::time::Duration::from_secs(60))
    });
    let pending = pending.expect("the checkpoint waits for the file").unwrap();
    assert!(storage.replica().unwrap().memtable_bytes() > 0);
    storage.maintain().unwrap();
    assert_eq!(storage.replica().unwrap().memtable_bytes(), 0);
    pending().unwrap();
}
