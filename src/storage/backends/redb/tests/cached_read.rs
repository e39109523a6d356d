//! Reads that must not wait for the disk.

use weir_protocol::{Offset, ReadFrom, StreamName};

use super::may_block::{append, append_bytes, create, open};
use crate::backends::redb::internals::cached_read::SKIPPED_AFTER_MISS;
use crate::backends::redb::{RedbOptions, RedbStorage};
use crate::contract::{Maintenance as _, Queries as _, Storage as _};
use crate::features::tier::BoundaryQuery;
use crate::types::moment::Moment;

fn name() -> StreamName {
    StreamName::new("s").unwrap()
}

/// The size of a cached read, which must equal an ordinary one.
fn try_read(store: &RedbStorage, position: u64) -> Option<u64> {
    let (from, now) = (ReadFrom::At(Offset::new(position).unwrap()), Moment::default());
    let result = store.replica().unwrap().try_read(&name(), from, u64::MAX, now)?;
    assert_eq!(result, store.read(&name(), from, u64::MAX, now));
    Some(result.unwrap().stored_bytes())
}

fn warm_up(store: &RedbStorage) {
    store
        .read(&name(), ReadFrom::Start, u64::MAX, Moment::default())
        .unwrap();
}

#[test]
fn cached_read_gives_up_on_cache_miss() {
    let dir = tempfile::tempdir().unwrap();
    let options = RedbOptions {
        path: dir.path().join("store.redb"),
        cache_bytes: 0,
        waits_for_space: true,
    };
    let store = RedbStorage::open(&options).unwrap();
    create(&store);
    // Several rows, as an open table keeps its root page.
    append_bytes(&store, 200_000);
    store.checkpoint().unwrap();
    let head = store.head(&name(), Moment::default());
    assert_eq!(try_read(&store, 0), None);
    for _ in 0..SKIPPED_AFTER_MISS {
        assert_eq!(store.replica().unwrap().try_head(&name(), Moment::default()), None);
    }
    assert_eq!(
        store.replica().unwrap().try_head(&name(), Moment::default()),
        Some(head)
    );
    // The miss has left the store usable.
    warm_up(&store);
    append_bytes(&store, 1);
    assert_eq!((store.checkpoint(), store.damage()), (Ok(()), None));
}

#[test]
fn cached_read_uses_only_memtables_while_redb_may_write() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    create(&store);
    append_bytes(&store, 100);
    store.checkpoint().unwrap();
    append_bytes(&store, 10);
    warm_up(&store);
    assert_eq!(try_read(&store, 0), Some(110));
    let file = store.store.lock_file().unwrap();
    assert_eq!((try_read(&store, 0), try_read(&store, 100)), (None, Some(10)));
    drop(file);
    assert_eq!(store.replica().unwrap().flush(), Ok(true));
    warm_up(&store);
    assert_eq!(try_read(&store, 0), None);
    store.checkpoint().unwrap();
    warm_up(&store);
    assert_eq!(try_read(&store, 0), Some(110));
    append(&store);
    assert_eq!(try_read(&store, 110), None, "a long read");
}

#[test]
fn cached_read_takes_a_page_far_from_the_tail_but_no_large_message() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    create(&store);
    append_bytes(&store, 100);
    append(&store);
    let replica = store.replica().unwrap();
    let page = |position| {
        let from = ReadFrom::At(Offset::new(position).unwrap());
        let result = replica.try_read(&name(), from, 100, Moment::default())?;
        Some(result.unwrap().stored_bytes())
    };
    assert_eq!([0, 100].map(page), [Some(100), None]);
    let id = store.head(&name(), Moment::default()).unwrap().incarnation.id;
    let boundary = |positions| replica.try_local_boundary(&BoundaryQuery::new(&name(), id, positions));
    assert_eq!(boundary(50..200).unwrap().position, Some(100));
    assert_eq!(boundary(50..1 << 20), None);
}
