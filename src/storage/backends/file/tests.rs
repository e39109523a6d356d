//! Full and failing disks.

use weir_protocol::{
    Append, AppendError, ContentType, Create, CreateError, Fault, Lifetime, Payload, ReadFrom, StreamName, Timestamp,
    WriteResult,
};

use super::disk::faults::{set_space, set_sync_fails};
use super::{FileOptions, FileStorage};
use crate::contract::{Maintenance as _, Storage as _};
use crate::types::command::{self, Batch, Operation};
use crate::types::error::StorageError;

const NOW: Timestamp = Timestamp::from_millis(1);

struct Store {
    dir: tempfile::TempDir,
    storage: FileStorage,
}

impl Store {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let storage = open(&dir).unwrap();
        let store = Self { dir, storage };
        store.create("a").unwrap();
        store
    }

    fn reopen(self) -> Self {
        let Self { dir, storage } = self;
        drop(storage);
        let storage = open(&dir).unwrap();
        Self { dir, storage }
    }

    fn create(&self, stream: &str) -> Result<weir_protocol::Created, CreateError> {
        let create = Create {
            content_type: Some(text_plain()),
            lifetime: Lifetime::Forever,
            payload: Payload::empty(),
            closed: false,
            fork: None,
        };
        self.write(command::Create::new(name(stream), create))
    }

    fn append(&self, stream: &str, bytes: usize) -> Result<weir_protocol::Appended, AppendError> {
        self.write(command::Append::new(name(stream), append(bytes)))
    }

    /// One durable batch. The contract's methods would add an upgrade and housekeeping, which write too.
    fn write<T, E: From<Fault>, O: Operation<Output = WriteResult<T, E>>>(&self, operation: O) -> Result<T, E> {
        let batch = Batch {
            durable: true,
            ..Batch::of([operation], NOW.into())
        };
        let reply = self.storage.apply(batch).map(|mut applied| applied.replies.remove(0));
        Ok(O::output(reply.map_err(Fault::from))
            .map_err(command::unconditional)?
            .result)
    }

    fn length(&self, stream: &str) -> u64 {
        let result = self
            .storage
            .read(&name(stream), ReadFrom::Start, u64::MAX, NOW.into())
            .unwrap();
        let read: usize = result.runs.iter().map(|run| run.payload.len()).sum();
        assert_eq!(result.next_offset.position(), read as u64);
        read as u64
    }
}

fn open(dir: &tempfile::TempDir) -> Result<FileStorage, StorageError> {
    FileStorage::open(&FileOptions {
        dir: dir.path().to_owned(),
    })
}

fn name(text: &str) -> StreamName {
    StreamName::new(text).unwrap()
}

fn text_plain() -> ContentType {
    ContentType::parse("text/plain").unwrap()
}

fn append(bytes: usize) -> Append {
    Append {
        content_type: Some(text_plain()),
        payload: Payload::single(vec![b'x'; bytes].into()).unwrap(),
        ..Append::close()
    }
    .open()
}

/// [`Append::close`] without the close.
trait Open {
    fn open(self) -> Self;
}

impl Open for Append {
    fn open(mut self) -> Self {
        self.close = false;
        self
    }
}

fn lazy(stream: &str, bytes: usize) -> Batch {
    Batch::of([command::Append::new(name(stream), append(bytes))], NOW.into())
}

const FULL: Result<weir_protocol::Appended, AppendError> = Err(AppendError::Fault(Fault::StorageFull));

#[test]
fn trash_keeps_files_of_others() {
    let store = Store::new();
    let paths = ["7.log", "007.log", "notes.txt"].map(|name| store.dir.path().join("trash").join(name));
    for path in &paths {
        std::fs::write(path, "text").unwrap();
    }
    assert!(!store.storage.maintain().unwrap());
    assert_eq!(paths.map(|path| path.exists()), [false, true, true]);
}

#[test]
fn full_disk_refuses_batches_until_space_returns() {
    let store = Store::new();
    store.append("a", 10).unwrap();
    for space in [0, 1, 40, 500] {
        set_space(space);
        assert_eq!(store.append("a", 1000), FULL);
        assert_eq!(store.length("a"), 10);
    }
    set_space(usize::MAX);
    store.append("a", 1000).unwrap();
    assert_eq!(store.length("a"), 1010);
    let store = store.reopen();
    assert_eq!(store.length("a"), 1010);
}

#[test]
fn full_disk_after_redo_write_loses_nothing() {
    // The redo log's record fits, but the log's frames do not, or only in part: the batch is durable and applied.
    let mut replies = [0, 0];
    for space in (1100..2400).step_by(37) {
        set_space(usize::MAX);
        let store = Store::new();
        set_space(space);
        let applied = match store.append("a", 1000) {
            Ok(_) => 1000,
            full => {
                assert_eq!(full, FULL);
                0
            }
        };
        replies[usize::from(applied > 0)] += 1;
        assert_eq!(store.length("a"), applied);
        assert_eq!(store.append("a", 5000), FULL);
        assert_eq!(store.length("a"), applied);
        set_space(usize::MAX);
        let store = if space % 2 == 0 { store.reopen() } else { store };
        store.create("b").unwrap();
        store.append("a", 7).unwrap();
        assert_eq!(store.length("a"), applied + 7);
        let store = store.reopen();
        assert_eq!(store.length("a"), applied + 7, "{space}");
        assert_eq!(store.length("b"), 0);
    }
    assert!(replies[0] > 0 && replies[1] > 10, "{replies:?}");
}

#[test]
fn full_disk_bounds_pending_frames() {
    let store = Store::new();
    // Enough space for some of the redo log, but never for the frames that follow into the stream's log.
    let mut written = 0;
    set_space(40 << 20);
    let full = loop {
        match store.append("a", 1 << 20) {
            Ok(_) => written += 1 << 20,
            full => break full,
        }
    };
    assert_eq!(full, FULL);
    assert_eq!(store.length("a"), written);
    set_space(usize::MAX);
    store.append("a", 1).unwrap();
    assert_eq!(store.length("a"), written + 1);
    assert_eq!(store.reopen().length("a"), written + 1);
}

#[test]
fn maintain_on_full_disk_changes_nothing() {
    let mut store = Store::new();
    for _ in 0..2000 {
        store.storage.apply(lazy("a", 1)).unwrap();
    }
    store.storage.checkpoint().unwrap();
    for space in [0, 30, 3000] {
        set_space(space);
        store.storage.maintain().unwrap();
        assert_eq!(store.length("a"), 2000);
        set_space(usize::MAX);
        store.append("a", 1).unwrap();
        store.write(command::Delete::new(name("a"))).unwrap();
        store.create("a").unwrap();
        store.append("a", 2000).unwrap();
        store = store.reopen();
        assert_eq!(store.length("a"), 2000);
    }
}

#[test]
fn failed_sync_stops_all_writes() {
    let store = Store::new();
    store.append("a", 10).unwrap();
    set_sync_fails(true);
    assert!(matches!(
        store.append("a", 5),
        Err(AppendError::Fault(Fault::Storage(_)))
    ));
    assert_eq!(store.length("a"), 10, "readers see nothing of it");
    set_sync_fails(false);
    let refused = store.append("a", 5);
    assert!(matches!(refused, Err(AppendError::Fault(Fault::Storage(text))) if text.contains("failed earlier")));
    assert!(matches!(store.storage.checkpoint(), Err(StorageError::Failed(_))));
    assert_eq!(store.length("a"), 10);
    // The batch may or may not be there. Nothing else is in doubt.
    let store = store.reopen();
    assert!([10, 15].contains(&store.length("a")));
    store.append("a", 1).unwrap();
}

#[test]
fn failed_checkpoint_stops_all_writes() {
    let store = Store::new();
    store.storage.apply(lazy("a", 10)).unwrap();
    set_sync_fails(true);
    assert!(store.storage.checkpoint().is_err());
    set_sync_fails(false);
    assert!(matches!(store.storage.checkpoint(), Err(StorageError::Failed(_))));
}

#[test]
fn stream_log_is_written_only_after_redo_sync() {
    let store = Store::new();
    let log = store.dir.path().join("streams/1.log");
    let before = std::fs::metadata(&log).unwrap().len();
    store.storage.apply(lazy("a", 10)).unwrap();
    assert_eq!(std::fs::metadata(&log).unwrap().len(), before);
    assert_eq!(store.length("a"), 10);
    store.storage.checkpoint().unwrap();
    assert!(std::fs::metadata(&log).unwrap().len() > before);
}

#[test]
fn large_redo_log_is_reset() {
    let mut store = Store::new();
    for _ in 0..70 {
        store.storage.apply(lazy("a", 1 << 20)).unwrap();
    }
    store.storage.checkpoint().unwrap();
    assert!(std::fs::metadata(store.dir.path().join("redo.log")).unwrap().len() < 1000);
    store.append("a", 1).unwrap();
    for _ in 0..2 {
        store = store.reopen();
        assert_eq!(store.length("a"), (70 << 20) + 1);
    }
}

fn meta(next_id: u64) -> crate::backends::meta::Meta {
    let mut meta = crate::backends::meta::Meta::default();
    meta.raise_next_id(next_id);
    meta
}

#[test]
fn exhausted_ids_and_sequence_numbers_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    drop(super::redo::Redo::begin(dir.path(), 5, &meta(u64::MAX)).unwrap());
    let store = Store {
        storage: open(&dir).unwrap(),
        dir,
    };
    let used_up = store.create("a");
    assert!(matches!(used_up, Err(CreateError::Fault(Fault::Storage(text))) if text.contains("used up")));
    let dir = tempfile::tempdir().unwrap();
    drop(super::redo::Redo::begin(dir.path(), u64::MAX, &meta(1)).unwrap());
    assert!(matches!(open(&dir), Err(StorageError::Damaged(_))));
}

#[test]
fn many_logs_sync_with_few_open_files() {
    let store = Store::new();
    let names: Vec<String> = (0..600).map(|number| format!("s/{number}")).collect();
    for name in &names {
        store.create(name).unwrap();
    }
    for number in 0..64 {
        let commands = names
            .iter()
            .map(|name| lazy(name, 2000 + number).commands.remove(0))
            .collect();
        let batch = Batch {
            commands,
            ..Batch::default()
        };
        store.storage.apply(batch).unwrap();
    }
    store.storage.checkpoint().unwrap();
    assert!(
        std::fs::metadata(store.dir.path().join("redo.log")).unwrap().len() < 1000,
        "it began anew"
    );
    let store = store.reopen();
    let expected = (0..64).map(|number| 2000 + number).sum::<u64>();
    for name in &names {
        assert_eq!(store.length(name), expected);
    }
}

#[test]
fn drop_unlocks_file_shared_with_child_process() {
    let store = Store::new();
    let _inherited = store.storage._lock.0.try_clone().unwrap();
    assert!(open(&store.dir).is_err());
    store.reopen();
}
