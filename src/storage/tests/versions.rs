//! Changes between versions of the rules, and stores with a version that this program does not know.

use weir_protocol::reason::{FaultReason, Mismatch};
use weir_protocol::{CreateError, CreateStreamResult, Fault, HeadError, Lifetime, Timestamp};
use weir_storage::command::{Expired, Reply, WriteReply};
use weir_storage::{MAX_FORK_DEPTH, Moment, RulesVersion, StorageError};

use crate::commands;
use crate::support::{BEGIN, CreateWords as _, Kind, Store, fork, name, text, text_stream};

crate::suite! {
    new_store_has_first_version,
    upgrade_persists_and_never_downgrades,
    repeated_create_renews_ttl_from_version_2,
    wrong_wall_clock_has_no_lasting_effect,
    create_keeps_stream_with_unconfirmed_expiry,
    create_replaces_stream_with_confirmed_expiry,
    sweep_uses_elapsed_lifetime_from_version_7,
    ttl_uses_steady_clock_and_expires_at_wall_clock,
    ttls_from_before_upgrade_expire,
    endless_ttl_does_not_block_sweep,
    long_fork_chain_is_removed_over_several_commands,
}

fn upgrade(store: &Store, version: u32) {
    let rules = RulesVersion::new(version).unwrap();
    assert_eq!(
        store.apply(vec![commands::upgrade(rules)]).replies,
        [Reply::Upgrade(())]
    );
}

fn ttl(seconds: u64) -> weir_protocol::Create {
    text_stream().lasting(Lifetime::Ttl(seconds))
}

fn sweep(store: &Store) -> usize {
    let cutoff = store.at();
    match store.apply(vec![commands::expire(cutoff, 100)]).replies[..] {
        [Reply::Expire(Expired { removed, .. })] => removed,
        ref other => panic!("{other:?}"),
    }
}

fn new_store_has_first_version(store: &mut Store) {
    assert_eq!(store.storage().rules(), Ok(RulesVersion::FIRST));
}

fn upgrade_persists_and_never_downgrades(store: &mut Store) {
    upgrade(store, 2);
    upgrade(store, 1);
    store.created("a", text_stream());
    store.reopen();
    assert_eq!(store.storage().rules().unwrap().number(), 2);
    store.append("a", text("x")).unwrap();
    store.reopen();
    assert_eq!(store.storage().rules().unwrap().number(), 2);
    assert_eq!(store.texts("a"), ["x"]);
}

fn repeated_create_renews_ttl_from_version_2(store: &mut Store) {
    for (version, lasts) in [(1, false), (2, true)] {
        upgrade(store, version);
        store.created("a", ttl(10));
        store.append("a", text("x")).unwrap();
        store.pass_seconds(7);
        store.create("a", ttl(10)).unwrap();
        store.pass_seconds(7);
        assert_eq!(store.head("a").is_ok(), lasts, "version {version}");
        store.pass_seconds(10);
    }
}

fn wrong_wall_clock_has_no_lasting_effect(store: &mut Store) {
    let day_ms = 24 * 3600 * 1000;
    upgrade(store, 2);
    store.created("old", ttl(60));
    store.wall_ahead = day_ms;
    store.created("short", ttl(2));
    store.append("old", text("x")).unwrap();
    store.wall_ahead = 0;
    store.pass_seconds(2);
    assert_eq!(store.head("short"), Err(HeadError::NotFound));
    let in_an_hour = Lifetime::ExpiresAt(BEGIN.plus_seconds(3600));
    store.created("hour", text_stream().lasting(in_an_hour));
    store.append("hour", text("more")).unwrap();
    store.create("hour", text_stream().lasting(in_an_hour)).unwrap();
    assert_eq!(store.texts("hour"), ["more"]);
    assert_eq!(store.head("hour").unwrap().updated_at, store.now);
    assert_eq!(store.head("old").unwrap().expires_at, Some(BEGIN.plus_seconds(60)));
    assert_eq!(sweep(store), 1);
    assert_eq!(store.texts("old"), ["x"]);
}

fn create_keeps_stream_with_unconfirmed_expiry(store: &mut Store) {
    let until = |seconds| text_stream().lasting(Lifetime::ExpiresAt(BEGIN.plus_seconds(seconds)));
    let unsettled = Err(CreateError::Fault(Fault::Unavailable(FaultReason::UnsettledEnd)));
    upgrade(store, 4);
    store.created("hour", until(3600));
    store.append("hour", text("x")).unwrap();
    // The clock is a day ahead, and nobody confirms that.
    (store.wall_ahead, store.doubt_ms) = (86_400_000, 86_400_000);
    assert_eq!(store.head("hour"), Err(HeadError::NotFound));
    assert_eq!(
        store.create("hour", until(3600)).unwrap().status,
        CreateStreamResult::AlreadyExists
    );
    assert_eq!(store.create("hour", until(100_000)), unsettled);
    assert_eq!(store.create("hour", text_stream()), unsettled);
    store.reopen();
    (store.wall_ahead, store.doubt_ms) = (0, 0);
    assert_eq!(store.texts("hour"), ["x"]);
    assert_eq!(
        store.create("hour", text_stream()),
        Err(CreateError::ConfigMismatch(Mismatch::Lifetime))
    );
}

fn create_replaces_stream_with_confirmed_expiry(store: &mut Store) {
    let until = |seconds| text_stream().lasting(Lifetime::ExpiresAt(BEGIN.plus_seconds(seconds)));
    upgrade(store, 4);
    // A server that has just started cannot confirm its clock, but the stream's lifetime has elapsed on its steady clock.
    store.doubt_ms = 1_700_000_000_000;
    store.created("short", until(10));
    store.pass_seconds(10);
    store.created("short", until(3600));
    // The stream's end came while the server was down, and the clock is confirmed later.
    (store.wall_ahead, store.doubt_ms) = (7_200_000, 7_200_000);
    store.create("short", text_stream()).unwrap_err();
    store.doubt_ms = 0;
    store.created("short", text_stream());
}

fn sweep_uses_elapsed_lifetime_from_version_7(store: &mut Store) {
    let until = |seconds| text_stream().lasting(Lifetime::ExpiresAt(BEGIN.plus_seconds(seconds)));
    // No time of day is confirmed.
    let sweep = |store: &Store, limit| {
        let cutoff = Moment {
            steady: store.now,
            ..Moment::default()
        };
        match store.apply(vec![commands::expire(cutoff, limit)]).replies[..] {
            [Reply::Expire(Expired { removed, more })] => (removed, more),
            ref other => panic!("{other:?}"),
        }
    };
    upgrade(store, 6);
    store.created("short", until(10));
    store.created("hour", until(3600));
    store.created("ttl", ttl(20));
    store.pass_seconds(10);
    assert_eq!(sweep(store, 9), (0, false));
    upgrade(store, 7);
    assert_eq!(sweep(store, 9), (1, false));
    // A wrong wall clock removes no stream, and does not block the removal of others.
    store.wall_ahead = 86_400_000;
    store.pass_seconds(10);
    assert_eq!([sweep(store, 1), sweep(store, 1)], [(1, true), (0, false)]);
    store.wall_ahead = 0;
    assert!(store.head("hour").is_ok());
}

fn ttl_uses_steady_clock_and_expires_at_wall_clock(store: &mut Store) {
    upgrade(store, 2);
    store.created("ttl", ttl(10));
    store.created(
        "instant",
        text_stream().lasting(Lifetime::ExpiresAt(BEGIN.plus_seconds(10))),
    );
    let at = |steady: u64, wall: u64| Moment {
        steady: BEGIN.plus_seconds(steady),
        wall: BEGIN.plus_seconds(wall),
        settled: BEGIN.plus_seconds(wall),
    };
    let has_due = |steady, wall| store.storage().has_due(at(steady, wall)).unwrap();
    assert_eq!((has_due(9, 9), has_due(10, 0), has_due(0, 10)), (false, true, true));
    store.wall_ahead = 10_000;
    assert_eq!(sweep(store), 1);
    assert_eq!(store.head("instant"), Err(HeadError::NotFound));
    store.wall_ahead = -3_600_000;
    store.reopen();
    store.pass_seconds(9);
    assert_eq!((sweep(store), store.head("ttl").is_ok()), (0, true));
    store.pass_seconds(1);
    assert_eq!((sweep(store), store.head("ttl")), (1, Err(HeadError::NotFound)));
}

fn ttls_from_before_upgrade_expire(store: &mut Store) {
    store.created("a", ttl(10));
    store.created("b", ttl(20));
    upgrade(store, 2);
    store.reopen();
    store.pass_seconds(10);
    assert_eq!(sweep(store), 1);
    // The wall clock no longer affects a TTL.
    store.wall_ahead = 3_600_000;
    assert_eq!(sweep(store), 0);
    store.pass_seconds(10);
    assert_eq!(sweep(store), 1);
    assert!(!store.storage().has_due(Timestamp::MAX.into()).unwrap());
}

fn endless_ttl_does_not_block_sweep(store: &mut Store) {
    // A Java program's longest duration.
    let endless = || ttl(i64::MAX.cast_unsigned() / 1000);
    upgrade(store, 3);
    store.created("before", endless());
    upgrade(store, 4);
    store.created("after", endless());
    store.created("short", ttl(1));
    store.pass_seconds(1);
    let cutoff = store.at();
    let sweeps = || store.apply(vec![commands::expire(cutoff, 1)]).replies;
    // The first sweep may correct the deadline from before.
    let removed: usize = (0..2)
        .flat_map(|_| sweeps())
        .map(|reply| match reply {
            Reply::Expire(Expired { removed, .. }) => removed,
            other => panic!("{other:?}"),
        })
        .sum();
    assert_eq!((removed, store.head("short")), (1, Err(HeadError::NotFound)));
    assert!(!store.storage().has_due(cutoff).unwrap());
    assert!(store.head("before").is_ok() && store.head("after").is_ok());
}

fn long_fork_chain_is_removed_over_several_commands(store: &mut Store) {
    const LENGTH: usize = 2500;
    upgrade(store, 2);
    let names: Vec<String> = (0..LENGTH).map(|number| number.to_string()).collect();
    let create = |at: usize| match at {
        0 => text_stream(),
        _ => fork(&names[at - 1], None, 0),
    };
    store.apply(
        (0..LENGTH)
            .map(|at| commands::create(name(&names[at]), create(at)))
            .collect(),
    );
    store.apply(names.iter().map(|each| commands::delete(name(each))).collect());
    let memtable = |store: &Store| {
        names
            .iter()
            .filter(|each| store.head(each) == Err(HeadError::Gone))
            .count()
    };
    assert_eq!(memtable(store), LENGTH - 1001);
    store.reopen();
    assert_eq!(sweep(store), 1);
    assert_eq!(memtable(store), LENGTH - 2002);
    assert_eq!((sweep(store), memtable(store), sweep(store)), (1, 0, 0));
    store.created("0", text_stream());
}

#[test]
fn fork_depth_is_limited_from_version_4() {
    // The file backend syncs one file for each stream, which takes half a minute here.
    let mut store = Store::new(Kind::Redb);
    let longest = MAX_FORK_DEPTH as usize;
    upgrade(&store, 4);
    let at = |number: usize| format!("{number:05}");
    let create = |number: usize| match number {
        0 => text_stream(),
        _ => fork(&at(number - 1), None, 0),
    };
    let creates = (0..=longest).map(|number| commands::create(name(&at(number)), create(number)));
    let replies = store.apply(creates.collect()).replies;
    assert!(
        replies
            .iter()
            .all(|reply| matches!(reply, Reply::Create(WriteReply { result: Ok(_), .. })))
    );
    store.reopen();
    assert_eq!(store.create("more", create(longest + 1)), Err(CreateError::ForkTooDeep));
    store.create("beside", create(longest)).unwrap();
}

#[test]
fn open_refuses_redb_file_of_newer_version() {
    let mut store = Store::new(Kind::Redb);
    store.close();
    let meta: ::redb::TableDefinition<'_, &str, &[u8]> = ::redb::TableDefinition::new("meta");
    let database = ::redb::Database::open(store.dir.path().join("store.redb")).unwrap();
    let transaction = database.begin_write().unwrap();
    let newer = RulesVersion::NEWEST.number() + 1;
    transaction
        .open_table(meta)
        .unwrap()
        .insert("format", format!("weir-storage {newer}").as_bytes())
        .unwrap();
    transaction.commit().unwrap();
    drop(database);
    refused(&store, newer);
}

#[test]
fn open_refuses_redo_log_of_newer_layout() {
    let mut store = Store::new(Kind::File);
    store.close();
    let mut head = b"weirred\x09".to_vec();
    head.extend(crc32c::crc32c(&head).to_le_bytes());
    std::fs::write(store.dir.path().join("redo.log"), head).unwrap();
    refused(&store, 9);
}

fn refused(store: &Store, version: u32) {
    let error = store.kind.open(store.dir.path()).map(drop).unwrap_err();
    assert_eq!(error, StorageError::Newer(version));
    assert!(error.to_string().contains("a newer Weir wrote this"), "{error}");
}
