//! Stores that share a budget for their memtables.

use std::sync::Arc;
use std::sync::mpsc::channel;

use bytes::Bytes;
use tempfile::TempDir;
use weir_protocol::StreamName;

use super::may_block::{append, append_bytes, create, open};
use crate::backends::redb::RedbStorage;
use crate::contract::{Maintenance as _, Queries as _, Storage as _};
use crate::types::memtable_budget::MemtableBudget;
use crate::types::moment::Moment;

const MIB: u64 = 1 << 20;

fn sharing(budget: &Arc<MemtableBudget>) -> (RedbStorage, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    store.replica().unwrap().share_budget(Arc::clone(budget));
    create(&store);
    (store, dir)
}

fn tail(store: &RedbStorage) -> u64 {
    let head = store.head(&StreamName::new("s").unwrap(), Moment::default());
    head.unwrap().next_offset.position()
}

#[test]
fn writers_stay_in_budget_without_background_flushes() {
    let budget = MemtableBudget::new(3 * MIB, || ());
    let stores = [(); 4].map(|()| sharing(&budget));
    for (store, _) in stores.iter().cycle().take(12) {
        append(store);
        assert!(budget.used_bytes() < 3 * MIB);
        let sum: u64 = stores
            .iter()
            .map(|(store, _)| store.replica().unwrap().memtable_bytes())
            .sum();
        assert_eq!(budget.used_bytes(), sum);
    }
    assert!(stores.iter().all(|(store, _)| tail(store) == 3 * MIB));
    drop(stores);
    assert_eq!(budget.used_bytes(), 0);
}

#[test]
fn background_flush_starts_at_half_budget_and_is_not_durable() {
    let (request, requests) = channel();
    let budget = MemtableBudget::new(4 * MIB, move || request.send(()).unwrap());
    let (store, dir) = sharing(&budget);
    store.checkpoint().unwrap();
    append(&store);
    assert!(requests.try_recv().is_err());
    append(&store);
    assert!(requests.try_recv().is_ok());
    let file = store.store.lock_file().unwrap();
    assert_eq!(store.replica().unwrap().flush(), Ok(false));
    drop(file);
    assert_eq!(store.replica().unwrap().flush(), Ok(true));
    assert_eq!((budget.used_bytes(), tail(&store)), (0, 2 * MIB));
    drop(store);
    assert_eq!(tail(&open(&dir)), 0);
}

/// A store that holds little of the budget never flushes for a small batch.
#[test]
fn small_batch_flushes_only_after_may_block() {
    let budget = MemtableBudget::new(MIB, || ());
    let [(busy, _busy_dir), (quiet, _quiet_dir)] = [(); 2].map(|()| sharing(&budget));
    for _ in 0..11 {
        assert!(!busy.may_block());
        append_bytes(&busy, 100_000);
    }
    assert!(busy.may_block() && budget.used_bytes() > MIB);
    append_bytes(&quiet, 100);
    assert!(!quiet.may_block() && quiet.replica().unwrap().memtable_bytes() > 0);
    append_bytes(&busy, 100);
    assert_eq!(busy.replica().unwrap().memtable_bytes(), 0);
}

#[test]
fn batch_over_the_budget_waits_only_for_the_write_that_has_begun() {
    let budget = MemtableBudget::new(3 * MIB, || ());
    let (store, _dir) = sharing(&budget);
    append(&store);
    append(&store);
    let pending = crate::contract::Caches::try_checkpoint(&store, Bytes::new()).unwrap();
    append(&store);
    assert!((MIB..2 * MIB).contains(&budget.used_bytes()), "{}", budget.used_bytes());
    pending().unwrap();
    assert_eq!(tail(&store), 3 * MIB);
}

#[test]
fn overdraft_lets_batches_go_on_until_twice_the_limit() {
    let budget = MemtableBudget::new(2 * MIB, || ());
    let (store, _dir) = sharing(&budget);
    budget.allow_overdraft(true);
    (0..3).for_each(|_| append(&store));
    assert!(budget.used_bytes() >= 3 * MIB);
    append(&store);
    assert_eq!(budget.used_bytes(), 0);
    budget.allow_overdraft(false);
    (0..2).for_each(|_| append(&store));
    assert_eq!(budget.used_bytes(), 0);
}

#[test]
fn only_streams_with_many_bytes_count_as_bulk() {
    let (store, _dir) = sharing(&MemtableBudget::new(8 * MIB, || ()));
    let bulk_bytes = || crate::contract::Caches::bulk_bytes(&store);
    append_bytes(&store, 100_000);
    assert_eq!(bulk_bytes(), 0);
    append(&store);
    assert!(bulk_bytes() > MIB);
    let _pending = crate::contract::Caches::try_checkpoint(&store, Bytes::new()).unwrap();
    assert!(bulk_bytes() > MIB, "a memtable counts until it is written");
}

#[test]
fn small_appends_take_about_the_memory_of_their_payload() {
    let budget = MemtableBudget::new(4 * MIB, || ());
    let (store, _dir) = sharing(&budget);
    for _ in 0..1000 {
        append_bytes(&store, 100);
    }
    assert!(
        (100_000..120_000).contains(&budget.used_bytes()),
        "{}",
        budget.used_bytes()
    );
}

#[test]
fn partial_flush_keeps_the_record_and_is_not_durable() {
    let budget = MemtableBudget::new(4 * MIB, || ());
    let (store, dir) = sharing(&budget);
    store.checkpoint().unwrap();
    append(&store);
    assert_eq!(crate::contract::Caches::flush_partly(&store), Ok(true));
    assert!((1..1000).contains(&budget.used_bytes()), "{}", budget.used_bytes());
    assert_eq!(tail(&store), MIB);
    store.maintain().unwrap();
    drop(store);
    let store = open(&dir);
    let export = store.replica().unwrap().export().unwrap();
    let (whole_store, _) = export.piece(&Bytes::new(), usize::MAX).unwrap();
    assert!(whole_store.len() < 1000);
}
