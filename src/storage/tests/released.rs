//! Programs that were written before `ReplicaStore` call and override its methods on `Storage`.

#![expect(deprecated, reason = "these tests are about the deprecated methods")]

use bytes::Bytes;
use weir_protocol::*;
use weir_storage::tier::Blocks;
use weir_storage::*;

use crate::support::{ALL, BEGIN, Kind, Store, message, name, text_stream};

/// A backend with the required methods, and one of those that have moved.
struct Custom(MemoryStorage);

impl Storage for Custom {
    fn apply(&self, batch: Batch) -> Result<Applied, StorageError> {
        self.0.apply(batch)
    }

    fn read(&self, name: &StreamName, from: ReadFrom, max_bytes: u64, now: Moment) -> Result<ReadResult, ReadError> {
        self.0.read(name, from, max_bytes, now)
    }

    fn head(&self, name: &StreamName, now: Moment) -> Result<StreamMetadata, HeadError> {
        self.0.head(name, now)
    }

    fn list_streams(&self, request: &ListRequest, now: Moment) -> Result<ListPage, ListError> {
        self.0.list_streams(request, now)
    }

    fn applied(&self) -> Result<Option<Bytes>, StorageError> {
        self.0.applied()
    }

    fn rules(&self) -> Result<RulesVersion, StorageError> {
        self.0.rules()
    }

    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        self.0.entries(from, until, limit)
    }

    fn entries_of(&self, first: &KeyRange, second: &KeyRange, limit: usize) -> Result<Vec<Entry>, StorageError> {
        self.0.entries_of(first, second, limit)
    }

    fn checkpoint(&self) -> Result<(), StorageError> {
        self.0.checkpoint()
    }

    fn has_due(&self, cutoff: Moment) -> Result<bool, StorageError> {
        self.0.has_due(cutoff)
    }

    fn maintain(&self) -> Result<bool, StorageError> {
        self.0.maintain()
    }

    fn fetch(&self, _: &RemoteRange, _: Offset, _: u64) -> Result<Fetched, ReadError> {
        Ok(Fetched::Behind)
    }
}

fn create(storage: &dyn Storage) -> Created {
    let create = Create {
        payload: message("hello"),
        ..text_stream()
    };
    storage.create_stream(&name("s"), create, BEGIN.into()).unwrap()
}

#[test]
fn default_methods_call_custom_backend() {
    let storage = Custom(MemoryStorage::new());
    let range = RemoteRange {
        source: name("s"),
        source_id: 1,
        until: create(&storage).next_offset,
    };
    let blocks = Blocks::default();
    assert_eq!(
        storage.fetch_tiered(&range, Offset::ZERO, ALL, &blocks),
        Ok(Fetched::Behind)
    );
    let read = storage.read_tiered(&name("s"), ReadFrom::Start, ALL, BEGIN.into(), &blocks);
    assert_eq!(read.unwrap().value.into_chunks().concat(), b"hello");
    assert_eq!((storage.has_room(1), storage.flush()), (Ok(true), Ok(false)));
    assert!(storage.export().unwrap().is_none());
}

#[test]
fn moved_methods_forward_to_redb() {
    let mut store = Store::new(Kind::Redb);
    create(&**store.storage());
    store.close();
    let options = RedbOptions {
        path: store.dir.path().join("store.redb"),
        cache_bytes: 1 << 20,
        waits_for_space: false,
    };
    // On the concrete type and with a glob import, as a second trait in scope would make these calls ambiguous.
    let storage = RedbStorage::open(&options).unwrap();
    let pending = storage.begin_checkpoint("applied".into()).unwrap();
    pending().unwrap();
    assert_eq!(storage.applied(), Ok(Some("applied".into())));
    assert!(storage.copy_bytes().unwrap() > 0);
    assert!(storage.export().unwrap().is_some());
    assert_eq!((storage.flush(), storage.rewrite()), (Ok(true), Ok(true)));
}
