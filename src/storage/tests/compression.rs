//! The redb backend compresses rows. A store with the last release's rules does not, and serves as the comparison.

use std::fs;
use std::time::Instant;

use bytes::Bytes;
use weir_protocol::ReadFrom;
use weir_protocol::feature::OLDEST_SERVED_VERSION;
use weir_storage::{DiskPressure, Dropped, Reclaimed, RedbOptions, RedbStorage, RulesVersion, ScrubCursor};

use crate::commands;
use crate::erasure::erase;
use crate::support::*;

/// Events as an application writes them, of which no two are equal.
fn events(count: usize) -> Vec<String> {
    let words = include_str!("../README.md").split_whitespace().cycle();
    let events = words.take(count).enumerate();
    events
        .map(|(number, word)| format!(r#"{{"type":"text-delta","id":{number},"delta":{word:?}}}"#))
        .collect()
}

fn empty(rules: RulesVersion) -> Store {
    let store = Store::new(Kind::Redb);
    store.apply(vec![commands::upgrade(rules)]);
    store
}

fn last_release() -> RulesVersion {
    RulesVersion::new(OLDEST_SERVED_VERSION).unwrap()
}

/// Writes the stream "a", with a commit for each `per_commit` messages.
fn write(store: &Store, messages: &[String], per_commit: usize) {
    store.created("a", text_stream());
    for commit in messages.chunks(per_commit) {
        store.apply(
            commit
                .iter()
                .map(|message| commands::append(name("a"), text(message)))
                .collect(),
        );
    }
}

fn exported(store: &Store) -> Bytes {
    store
        .replica()
        .export()
        .unwrap()
        .piece(&Bytes::new(), usize::MAX)
        .unwrap()
        .0
}

fn digest(store: &Store) -> u128 {
    store.replica().export().unwrap().digest().unwrap()
}

fn used_share_of_pages(store: &Store) -> f64 {
    while store.replica().reclaim(Instant::now(), DiskPressure::High).unwrap() == Reclaimed::More {}
    exported(store).len() as f64 / store.replica().disk_usage().unwrap().live_bytes as f64
}

fn plain_bytes(messages: &[String]) -> usize {
    messages.iter().map(String::len).sum()
}

#[test]
fn events_take_a_fraction_and_are_read_from_any_offset() {
    let messages = events(6000);
    let mut store = empty(RulesVersion::NEWEST);
    write(&store, &messages, 6000);
    store.reopen();
    assert!(exported(&store).len() < plain_bytes(&messages) / 4);
    assert_eq!(store.texts("a"), messages);
    let mut from = ReadFrom::Start;
    for message in &messages {
        let read = store.read("a", from, 1).unwrap();
        assert_eq!(texts(&read), std::slice::from_ref(message));
        from = ReadFrom::At(read.next_offset);
    }
    assert_healthy(&**store.storage());
}

#[test]
fn short_rows_fill_most_of_their_pages() {
    let text = message(&events(70).concat().repeat(36));
    let mut store = empty(RulesVersion::NEWEST);
    let create = |number| commands::create(name(&format!("s{number}")), text_stream().with(text.clone()));
    store.apply((0..300).map(create).collect());
    store.reopen();
    let share = used_share_of_pages(&store);
    assert!(share > 0.65, "{share}");
}

#[test]
fn rows_of_an_older_store_share_pages_once_they_are_compressed() {
    let text = message(&events(70).concat().repeat(7));
    let mut store = empty(last_release());
    let create = |number| commands::create(name(&format!("s{number}")), text_stream().with(text.clone()));
    store.apply((0..1000).map(create).collect());
    store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
    store.maintain();
    store.reopen();
    let share = used_share_of_pages(&store);
    assert!(share > 0.6, "{share}");
}

#[test]
fn noise_is_stored_as_before() {
    let noise = noise(480_000);
    let sizes = [last_release(), RulesVersion::NEWEST].map(|rules| {
        let store = empty(rules);
        store.created("a", text_stream());
        let before = exported(&store).len();
        store.append("a", text(&noise)).unwrap();
        exported(&store).len() - before
    });
    assert!(sizes[0] > noise.len() && sizes[0].abs_diff(sizes[1]) < 20, "{sizes:?}");
}

#[test]
fn events_after_noise_are_compressed() {
    let messages = [vec![noise(400_000)], events(30_000)].concat();
    let store = empty(RulesVersion::NEWEST);
    write(&store, &messages, messages.len());
    assert!(exported(&store).len() < 530_000 + plain_bytes(&messages[1..]) / 4);
    assert!(store.texts("a") == messages);
}

#[test]
fn older_store_is_compressed_after_its_switch_and_keeps_its_hash() {
    let messages = events(150_000);
    let mut store = empty(last_release());
    write(&store, &messages, 50_000);
    store.maintain();
    assert!(
        exported(&store).len() > plain_bytes(&messages),
        "the last release must open it"
    );
    store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
    let hash = digest(&store);
    assert!(store.storage().maintain().unwrap(), "one step does not do it all");
    store.reopen();
    assert_eq!(digest(&store), hash);
    store.maintain();
    assert!(exported(&store).len() < plain_bytes(&messages) / 4);
    assert_eq!(digest(&store), hash);
    assert!(store.texts("a") == messages);
    assert_healthy(&**store.storage());
}

#[test]
fn compression_of_an_older_store_goes_on_after_an_erasure() {
    let messages = events(150_000);
    let store = empty(last_release());
    write(&store, &messages, 50_000);
    store.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
    store.apply(past_streams().collect());
    let (_, rewritten_bytes) = erase(&store, Dropped::default(), || {});
    let before = exported(&store).len();
    assert!(
        rewritten_bytes > 0 && before > plain_bytes(&messages) / 4,
        "it does not wait for all rows"
    );
    store.maintain();
    assert!(exported(&store).len() < plain_bytes(&messages) / 4);
    assert!(store.texts("a") == messages);
}

#[test]
fn scrub_counts_the_stored_bytes() {
    let messages = events(60_000);
    let store = empty(RulesVersion::NEWEST);
    write(&store, &messages, 60_000);
    let mut cursor = ScrubCursor::default();
    let mut bytes = 0;
    while !cursor.is_done() {
        bytes += store.storage().scrub(&mut cursor, 1 << 20).unwrap().bytes;
    }
    assert!(bytes < plain_bytes(&messages) as u64 / 2, "{bytes}");
}

#[test]
fn step_of_a_scrub_reads_few_short_streams_from_the_disk() {
    let text = events(500).concat();
    let mut store = empty(RulesVersion::NEWEST);
    let creates =
        (0..200).map(|number| commands::create(name(&format!("s{number}")), text_stream().with(message(&text))));
    store.apply(creates.collect());
    store.reopen();
    let mut cursor = ScrubCursor::default();
    let steps = [(); 2].map(|()| store.storage().scrub(&mut cursor, 512 << 10).unwrap().bytes);
    let stream_bytes = exported(&store).len() as u64 / 200;
    assert!((stream_bytes..40 * stream_bytes).contains(&steps[1]), "{steps:?}");
}

#[test]
fn import_compresses_plain_rows_only_if_the_rules_allow_it() {
    let messages = events(6000);
    for is_switched in [false, true] {
        let source = empty(last_release());
        write(&source, &messages, 6000);
        if is_switched {
            source.apply(vec![commands::upgrade(RulesVersion::NEWEST)]);
        }
        let chunk = exported(&source);
        assert!(chunk.len() > plain_bytes(&messages));
        let mut copy = Store::new(Kind::Redb);
        copy.close();
        let options = RedbOptions {
            path: copy.dir.path().join("store.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: false,
        };
        let mut import = RedbStorage::import(&options).unwrap();
        import.put(chunk).unwrap();
        import.finish().unwrap();
        copy.open();
        assert_eq!(exported(&copy).len() < plain_bytes(&messages) / 4, is_switched);
        assert_eq!(digest(&copy), digest(&source));
    }
}

#[test]
fn small_rows_are_compressed_when_they_are_joined() {
    let messages = events(400);
    let store = empty(RulesVersion::NEWEST);
    write(&store, &messages, 2);
    assert!(exported(&store).len() > plain_bytes(&messages));
    store.maintain();
    assert!(exported(&store).len() < plain_bytes(&messages) / 3);
    assert_eq!(store.texts("a"), messages);
}

#[test]
fn trim_within_a_row_keeps_the_rest_compressed() {
    let messages = events(600);
    let store = empty(RulesVersion::NEWEST);
    write(&store, &messages, 600);
    let before = exported(&store).len();
    let (trimmed, kept) = messages.split_at(300);
    store.apply(vec![commands::trim(name("a"), offset(plain_bytes(trimmed) as u64))]);
    let hash = digest(&store);
    store.maintain();
    assert!(exported(&store).len() < before * 3 / 4);
    assert_eq!((digest(&store), &store.texts("a")[..]), (hash, kept));
}

#[test]
fn damaged_frame_is_reported_and_patched_from_a_plain_replica() {
    let messages = events(3000);
    let healthy = empty(last_release());
    write(&healthy, &messages, 3000);
    let mut store = empty(RulesVersion::NEWEST);
    write(&store, &messages, 3000);
    store.reopen();
    store.close();
    let path = store.dir.path().join("store.redb");
    let mut file = fs::read(&path).unwrap();
    let frame = file
        .windows(5)
        .position(|bytes| bytes == b"\x02\x28\xb5\x2f\xfd")
        .unwrap();
    file[frame + 100] ^= 1;
    fs::write(&path, file).unwrap();
    store.open();
    assert!(store.read("a", ReadFrom::Start, ALL).is_err());
    let mut cursor = ScrubCursor::default();
    let mut ranges = Vec::new();
    while !cursor.is_done() {
        let step = store.storage().scrub(&mut cursor, 1 << 20).unwrap();
        ranges.extend(step.damage.into_iter().filter_map(|damage| damage.rows));
    }
    let [range] = &ranges[..] else { panic!("{ranges:?}") };
    assert!(range.positions.end - range.positions.start <= 32 << 10);
    let rows = healthy.replica().export_rows(range).unwrap().unwrap();
    store.replica().patch_rows(range, rows).unwrap();
    assert!(exported(&store).len() < plain_bytes(&messages) / 4);
    assert_eq!(store.texts("a"), messages);
}

#[test]
fn copy_needs_room_only_for_the_compressed_size() {
    let store = empty(RulesVersion::NEWEST);
    store.created("a", text_stream().with(message(&"a line of a log\n".repeat(2 << 20))));
    assert!(store.replica().copy_bytes().unwrap() < 8 << 20);
}
