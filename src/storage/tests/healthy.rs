//! A store without a fault reports no damage, whatever is done to it during a scrub.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use weir_storage::command::Batch;
use weir_storage::contract::Maintenance as _;
use weir_storage::{DiskPressure, Moment, Reclaimed, RedbOptions, RedbStorage, RulesVersion, Storage};

use crate::commands;
use crate::support::*;

/// The keys of several tables begin with a stream's id, and some ids make their pages look like those of `rows`.
#[test]
fn trim_reports_no_damage_for_any_stream_id() {
    let mut store = Store::new(Kind::Redb);
    store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
    for number in 0..40 {
        let stream = number.to_string();
        store.created(&stream, text_stream().with(message("trimmed")));
        store.apply(vec![commands::append(name(&stream), text(&"kept".repeat(100)))]);
        store.apply(vec![commands::trim(name(&stream), offset(7))]);
        assert_healthy(&**store.storage());
        store.reopen();
        assert_healthy(&**store.storage());
        store.maintain();
    }
}

/// One round of everything that writes, frees, reuses or replaces pages.
fn churn(store: &dyn Storage, round: u64) {
    let stream = |number: u64| name(&number.to_string());
    let mut ops = vec![commands::create(stream(round), text_stream())];
    ops.extend((0..8).map(|_| commands::append(stream(round), text(&"x".repeat(40_000)))));
    ops.extend((0..70).map(|_| commands::append(stream(round), text("small"))));
    ops.extend(
        round
            .checked_sub(1)
            .map(|old| commands::trim(stream(old), offset(120_000))),
    );
    if round % 10 == 9 {
        ops.extend((round - 9..round).map(|old| commands::delete(stream(old))));
    }
    store.apply(Batch::of(ops, Moment::default())).unwrap();
    store.replica().unwrap().flush().unwrap();
    while store.maintain().unwrap() {}
    if round % 2 == 1 {
        store.checkpoint().unwrap();
        while store
            .replica()
            .unwrap()
            .reclaim(Instant::now(), DiskPressure::High)
            .unwrap()
            == Reclaimed::More
        {}
    }
    if round % 16 == 15 {
        assert_eq!(store.replica().unwrap().rewrite(), Ok(true));
    }
}

#[test]
fn scrub_during_writes_and_housekeeping_finds_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let options = RedbOptions {
        path: dir.path().join("store"),
        cache_bytes: 1 << 18,
        waits_for_space: true,
    };
    let (store, scrubs) = (RedbStorage::open(&options).unwrap(), AtomicUsize::new(0));
    store
        .apply(Batch {
            durable: true,
            ..Batch::of([commands::upgrade(RulesVersion::NEWEST)], Moment::default())
        })
        .unwrap();
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in (0..400).take_while(|round| *round < 50 || scrubs.load(Ordering::Relaxed) < 5) {
                churn(&store, round);
                assert_eq!(store.damage(), None, "round {round}");
            }
        });
        while !writer.is_finished() {
            assert_healthy(&store);
            scrubs.fetch_add(1, Ordering::Relaxed);
        }
    });
    assert_healthy(&store);
}
