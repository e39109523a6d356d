//! A store with flipped bits returns what was written, or reports damage. It never passes the damage on.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::Bytes;
use weir_protocol::producer::ProducerHeaders;
use weir_protocol::{Fault, Lifetime, ReadError, ReadFrom, Timestamp};
use weir_storage::command::{Applied, Batch, Command, Expire};
use weir_storage::contract::{Maintenance as _, Queries as _};
use weir_storage::{
    Damage, ExportVerifier, FileOptions, FileStorage, Moment, RedbOptions, RedbStorage, RulesVersion, ScrubCursor,
    Storage, StorageError,
};

use crate::support::{CreateWords as _, at, fork, message, name, noise, offset, text, text_stream, texts};
use crate::{commands, support};

const STREAMS: usize = 120;

fn options(path: &Path, cache_bytes: usize) -> RedbOptions {
    RedbOptions {
        path: path.to_owned(),
        cache_bytes,
        waits_for_space: false,
    }
}

/// Without a cache, every read goes to the file.
fn open(path: &Path) -> RedbStorage {
    RedbStorage::open(&options(path, 0)).unwrap()
}

pub(crate) fn apply(store: &dyn Storage, ops: impl IntoIterator<Item = Command>) {
    let batch = Batch {
        applied: Some("applied".into()),
        ..Batch::of(ops, Moment::default())
    };
    store.apply(batch).unwrap();
    store.checkpoint().unwrap();
}

fn apply_durably(store: &dyn Storage, op: Command) -> Result<Applied, StorageError> {
    store.apply(Batch {
        durable: true,
        ..Batch::of([op], Moment::default())
    })
}

fn payload(number: usize) -> String {
    format!("payload {number:03} ").repeat(10)
}

/// Streams with producers, deadlines and forks: enough for branch pages.
fn fill(store: &dyn Storage) {
    let ops = (0..STREAMS).flat_map(|number| {
        let stream = format!("stream/{number}");
        let (mut create, mut append) = (text_stream(), text(&payload(number)));
        create.lifetime = Lifetime::Ttl(1000);
        append.producer = ProducerHeaders::parse(Some("the-producer"), Some("0"), Some("0")).unwrap();
        [
            commands::create(name(&stream), create),
            commands::append(name(&stream), append),
            commands::create(name(&format!("fork/{number}")), fork(&stream, None, 0)),
        ]
    });
    apply(store, ops);
}

/// A stream of several rows, written in batches of `per_batch` messages.
fn fill_long(store: &dyn Storage, per_batch: usize) {
    apply(store, [commands::create(name("long"), text_stream())]);
    let messages: Vec<String> = (0..12)
        .map(|number| format!("message {number:02} {}", noise(50_000)))
        .collect();
    for batch in messages.chunks(per_batch) {
        apply(
            store,
            batch
                .iter()
                .map(|message| commands::append(name("long"), text(message))),
        );
    }
}

fn flip(path: &Path, offset: usize, bit: usize) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset as u64).unwrap();
    file.write_all_at(&[byte[0] ^ (1 << bit)], offset as u64).unwrap();
}

fn positions(bytes: &[u8], needle: &str) -> Vec<usize> {
    let found: Vec<usize> = (0..bytes.len())
        .filter(|at| bytes[*at..].starts_with(needle.as_bytes()))
        .collect();
    assert!(!found.is_empty(), "{needle}");
    found
}

fn flip_text(path: &Path, needle: &str) {
    for offset in positions(&fs::read(path).unwrap(), needle) {
        flip(path, offset, 0);
    }
}

fn scrub(store: &dyn Storage) -> Vec<Damage> {
    let (mut cursor, mut damage) = (ScrubCursor::default(), Vec::new());
    while !cursor.is_done() {
        damage.extend(store.scrub(&mut cursor, 100_000).unwrap().damage);
    }
    damage
}

fn export(store: &dyn Storage) -> Result<Bytes, StorageError> {
    Ok(store.require_replica()?.export()?.piece(&Bytes::new(), usize::MAX)?.0)
}

/// Checks that nothing wrong is returned, and that the scrub finds damage if a read does. Returns whether a read failed.
fn check(store: &dyn Storage, intact: &Bytes, case: &str) -> bool {
    let mut has_failed = false;
    for number in (0..STREAMS).step_by(7) {
        match support::read(
            store,
            &name(&format!("fork/{number}")),
            ReadFrom::Start,
            1 << 20,
            Moment::default(),
        ) {
            Ok(read) => assert_eq!(texts(&read), [payload(number)], "{case}"),
            Err(ReadError::Fault(Fault::Damaged { .. })) => has_failed = true,
            Err(other) => panic!("{case}: {other}"),
        }
    }
    match export(store) {
        Ok(chunk) => assert!(chunk == intact, "{case}: the export has changed"),
        Err(error) => {
            assert!(error.damage().is_some(), "{case}: {error}");
            has_failed = true;
        }
    }
    assert!(
        !has_failed || (store.damage().is_some() && !scrub(store).is_empty()),
        "{case}"
    );
    has_failed
}

/// Offsets and bits in each used page: in its header, its index, and its contents.
fn flips(file: &[u8]) -> Vec<(usize, usize)> {
    let pages = file
        .chunks(4096)
        .enumerate()
        .skip(1)
        .filter(|(_, page)| matches!(page[0], 1 | 2));
    let within = |number: usize| {
        [
            number % 4,
            4 + number % 60,
            64 + number * 37 % 400,
            500 + number * 101 % 1500,
        ]
    };
    pages
        .flat_map(|(number, _)| within(number).map(|at| (number * 4096 + at, (number + at) % 8)))
        .collect()
}

#[test]
fn bit_flips_in_open_store_fail_only_affected_reads() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let store = open(&path);
    fill(&store);
    let (intact, mut met) = (export(&store).unwrap(), 0);
    for (offset, bit) in flips(&fs::read(&path).unwrap()) {
        flip(&path, offset, bit);
        met += usize::from(check(&store, &intact, &format!("byte {offset}, bit {bit}")));
        flip(&path, offset, bit);
    }
    assert!(met > 50, "{met}");
    assert!(!check(&store, &intact, "restored"));
    assert_eq!(scrub(&store), []);
}

#[test]
fn bit_flips_in_closed_store_are_detected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    fill(&open(&path));
    let (intact, mut met) = (export(&open(&path)).unwrap(), 0);
    let file = fs::read(&path).unwrap();
    for (offset, bit) in flips(&file) {
        fs::write(&path, &file).unwrap();
        flip(&path, offset, bit);
        let case = format!("byte {offset}, bit {bit}");
        match RedbStorage::open(&options(&path, 1 << 20)) {
            Ok(store) => met += usize::from(check(&store, &intact, &case)),
            Err(error) => {
                assert!(error.damage().is_some(), "{case}: {error}");
                met += 1;
            }
        }
    }
    assert!(met > 50, "{met}");
}

#[test]
fn scrub_bypasses_cache() {
    for (needle, stream) in [("payload 007", Some(name("stream/7"))), ("the-producer", None)] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("store");
        let store = RedbStorage::open(&options(&path, 16 << 20)).unwrap();
        fill(&store);
        assert_eq!(scrub(&store), []);
        flip_text(&path, needle);
        assert_eq!(scrub(&store)[0].stream, stream);
    }
}

#[test]
fn damaged_payload_spares_other_streams_and_writes() {
    for is_reopened in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("store");
        let mut store = open(&path);
        fill(&store);
        if is_reopened {
            drop(store);
            store = open(&path);
        }
        let damaged = [0, 37, 64, STREAMS - 1];
        for number in damaged {
            flip_text(&path, &format!("payload {number:03}"));
        }
        let stream = |number: usize| name(&format!("stream/{number}"));
        for number in 0..STREAMS {
            let read = support::read(&store, &stream(number), ReadFrom::Start, 1 << 20, Moment::default());
            let expected = (!damaged.contains(&number)).then(|| vec![payload(number)]);
            assert_eq!(read.ok().as_ref().map(texts), expected, "{number}");
        }
        apply(
            &store,
            (0..STREAMS).map(|number| commands::append(stream(number), text("more"))),
        );
    }
}

#[test]
fn write_fails_on_damaged_table() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let store = open(&path);
    fill(&store);
    flip_text(&path, "the-producer");
    let mut retry = text("again");
    retry.producer = ProducerHeaders::parse(Some("the-producer"), Some("0"), Some("0")).unwrap();
    let applied = apply_durably(&store, commands::append(name("stream/1"), retry));
    assert!(matches!(applied, Err(StorageError::Damaged(_))), "{applied:?}");
    assert!(store.damage().is_some());
}

#[test]
fn damaged_payload_is_not_copied_until_patched() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let other = open(&dir.path().join("other"));
    fill_long(&other, 5);
    fill_long(&open(&path), 12);
    flip_text(&path, "message 06");
    let store = open(&path);
    let read = |from, max_bytes| support::read(&store, &name("long"), at(from), max_bytes, Moment::default());
    let Err(ReadError::Fault(Fault::Damaged {
        from: Some(from),
        resume: Some(resume),
        ..
    })) = read(0, 1 << 20)
    else {
        panic!("the range is not named");
    };
    assert_eq!(texts(&read(0, from.position()).unwrap()).len(), 5);
    assert!(texts(&read(resume.position(), 1).unwrap())[0].starts_with("message 08"));
    assert!(export(&store).unwrap_err().to_string().contains(r#"stream "long""#));
    assert_eq!(store.replica().unwrap().rewrite(), Ok(false));
    for store in [&store, &other] {
        apply(store, [commands::append(name("long"), text("more"))]);
    }

    let lost = scrub(&store).remove(0).rows.unwrap();
    assert!(store.replica().unwrap().export_rows(&lost).is_err());
    assert!(store.replica().unwrap().patch_rows(&lost, Bytes::new()).is_err());
    store
        .replica()
        .unwrap()
        .patch_rows(&lost, other.replica().unwrap().export_rows(&lost).unwrap().unwrap())
        .unwrap();
    assert_eq!(store.replica().unwrap().rewrite(), Ok(true));
    assert_eq!((scrub(&store), store.damage()), (vec![], None));
    let digest = |store: &RedbStorage| store.replica().unwrap().export().unwrap().digest().unwrap();
    assert_eq!(digest(&store), digest(&other));
}

#[test]
fn compaction_does_not_checksum_damaged_row_again() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let store = open(&path);
    apply(&store, [commands::create(name("small"), text_stream())]);
    for number in 0..300 {
        apply_durably(&store, commands::append(name("small"), text(&payload(number)))).unwrap();
    }
    flip_text(&path, "payload 290");
    while store.maintain().unwrap() {}
    assert!(store.damage().is_some());
    apply(&store, [commands::append(name("small"), text("more"))]);
    assert_eq!(scrub(&store)[0].rows.as_ref().unwrap().positions, 290 * 120..291 * 120);
}

#[test]
fn import_refuses_damaged_and_missing_records() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir.path().join("store"));
    fill(&store);
    let intact = export(&store).unwrap();
    let flipped = |needle| {
        let mut chunk = intact.to_vec();
        chunk[positions(&intact, needle)[0]] ^= 1;
        Bytes::from(chunk)
    };
    let cut = store
        .replica()
        .unwrap()
        .export()
        .unwrap()
        .piece(&Bytes::new(), positions(&intact, "payload 050")[0])
        .unwrap()
        .0;
    for chunk in [intact.clone(), flipped("payload 007"), flipped("text/plain"), cut] {
        let mut import = RedbStorage::import(&options(&dir.path().join("copy"), 0)).unwrap();
        let imported = import.put(chunk.clone()).and_then(|()| import.finish());
        assert_eq!(imported.is_ok(), chunk == intact, "{imported:?}");
        let mut verifier = ExportVerifier::default();
        assert_eq!(verifier.put(chunk).and_then(|()| verifier.finish()), imported);
    }
}

#[test]
fn scrub_detects_damage_in_file_backend() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStorage::open(&FileOptions {
        dir: dir.path().to_owned(),
    })
    .unwrap();
    fill_long(&store, 12);
    assert_eq!(scrub(&store), []);
    let log = fs::read_dir(dir.path().join("streams"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap();
    flip_text(&log.path(), "message 06");
    assert_eq!(scrub(&store)[0].stream, Some(name("long")));
    assert!(store.damage().is_some());
    apply_durably(&store, commands::delete(name("long"))).unwrap();
    assert_eq!((scrub(&store), store.damage()), (vec![], None));
}

#[test]
fn compaction_of_damaged_log_in_file_backend_only_reports_it() {
    let dir = tempfile::tempdir().unwrap();
    let options = FileOptions {
        dir: dir.path().to_owned(),
    };
    let store = FileStorage::open(&options).unwrap();
    apply(&store, [commands::upgrade(RulesVersion::NEWEST)]);
    fill_long(&store, 1);
    apply(&store, [commands::trim(name("long"), offset(10 * 50_011))]);
    let mut logs = fs::read_dir(dir.path().join("streams")).unwrap();
    flip_text(&logs.next().unwrap().unwrap().path(), "message 11");
    assert_eq!(settle(&store), Ok(()));
    assert_eq!(store.damage().unwrap().stream, Some(name("long")));
    apply_durably(&store, commands::delete(name("long"))).unwrap();
    assert_eq!((scrub(&store), store.damage()), (vec![], None));
}

#[test]
fn shrink_is_not_repeated_if_copy_exceeds_estimate() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir.path().join("store"));
    // Each row is just over a power of two, and takes twice its size.
    let ops = (0..150).flat_map(|number| {
        let stream = name(&number.to_string());
        [
            commands::create(stream.clone(), text_stream()),
            commands::append(stream, text(&noise(65_536))),
        ]
    });
    apply(&store, ops);
    assert_eq!(
        (store.replica().unwrap().shrink(), store.replica().unwrap().shrink()),
        (Ok(true), Ok(false))
    );
}

#[test]
fn trim_past_damaged_rows_clears_damage() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let store = open(&path);
    fill_long(&store, 1);
    flip_text(&path, "message 03");
    assert!(export(&store).is_err());
    apply(
        &store,
        [
            commands::upgrade(RulesVersion::NEWEST),
            commands::trim(name("long"), offset(4 * 50_011)),
        ],
    );
    assert!(store.replica().unwrap().rewrite().unwrap());
    assert_eq!(scrub(&store), []);
    let rest = support::read(&store, &name("long"), ReadFrom::Start, u64::MAX, Moment::default());
    assert_eq!(texts(&rest.unwrap()).len(), 8);
}

/// A store in which housekeeping has removed a damaged row. A trim had ended within that row, so the rest of it is missing.
fn store_with_gap(path: &Path) -> RedbStorage {
    let store = open(path);
    apply(&store, [commands::upgrade(RulesVersion::NEWEST)]);
    fill_long(&store, 1);
    drop(store);
    flip_text(path, "message 03");
    let store = open(path);
    apply(&store, [commands::trim(name("long"), offset(3 * 50_011 + 100))]);
    while store.maintain().unwrap() {}
    store.checkpoint().unwrap();
    store
}

#[test]
fn removal_of_damaged_row_records_damage() {
    let dir = tempfile::tempdir().unwrap();
    let store = store_with_gap(&dir.path().join("store"));
    assert!(store.damage().is_some());
}

/// A comparison may come before any scrub. With another hash, the replica would count as diverged, which nothing repairs.
#[test]
fn store_with_gap_has_no_hash() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    drop(store_with_gap(&path));
    let store = open(&path);
    assert_eq!(store.damage(), None);
    let error = store.replica().unwrap().export().unwrap().digest().unwrap_err();
    assert_eq!(error.damage(), Some("49911 bytes of payload are missing".to_owned()));
    assert!(store.damage().is_some());
    assert_eq!(scrub(&store)[0].stream, Some(name("long")));
}

/// Makes the page that has `needle` unusable, if it is a leaf with one row.
fn flip_key(path: &Path, needle: &str) {
    let bytes = fs::read(path).unwrap();
    for at in positions(&bytes, needle) {
        // The page begins with its type, the number of its rows, the end of its only row, and that row's key.
        let mut pages = (0..=at / 4096).rev().map(|page| page * 4096);
        let page = pages.find(|page| bytes[*page..].starts_with(&[1, 0, 1, 0]));
        flip(path, page.unwrap() + 8, 7);
    }
}

/// Runs housekeeping, which must come to an end.
fn settle(store: &dyn Storage) -> Result<(), StorageError> {
    for _ in 0..500 {
        if !store.maintain()? {
            return Ok(());
        }
    }
    panic!("housekeeping does not end");
}

#[test]
fn dropping_an_unusable_page_leaves_a_store_that_serves_and_can_be_copied() {
    let content = |first: &str| format!("{first}{}", noise(19_999));
    let large = |first: &str| text_stream().with(message(&content(first)));
    let drops = [
        commands::delete(name("long")),
        commands::trim(name("long"), offset(12 * 50_011)),
    ];
    for (needle, drop_data) in ["message 00", "message 05", "message 11"]
        .into_iter()
        .flat_map(|needle| drops.clone().map(|op| (needle, op)))
    {
        let case = format!("{needle}, {drop_data:?}");
        let dir = tempfile::tempdir().unwrap();
        let [path, twin] = ["store", "twin"].map(|file| dir.path().join(file));
        let store = open(&path);
        apply(&store, [commands::upgrade(RulesVersion::NEWEST)]);
        apply(&store, [commands::create(name("before"), large("b"))]);
        fill_long(&store, 1);
        for stream in ["after", "deleted", "last"] {
            apply(&store, [commands::create(name(stream), large(&stream[..1]))]);
        }
        apply(&store, [drop_data, commands::delete(name("deleted"))]);
        drop(store);
        fs::copy(&path, &twin).unwrap();
        flip_key(&path, needle);
        let twin = open(&twin);
        let digest = |store: &RedbStorage| store.replica().unwrap().export().unwrap().digest();

        for is_restarted in [false, true] {
            let store = open(&path);
            assert_eq!(settle(&store), Ok(()), "{case}");
            assert!(store.damage().is_some(), "{case}");
            let freed_bytes = 2 * store.replica().unwrap().reusable_bytes();
            assert!(is_restarted || freed_bytes >= 20_000, "{case}: the other stream stays");
            for store in [&store, &twin] {
                apply(store, [commands::append(name("last"), text("more"))]);
            }
            for stream in ["before", "after"] {
                let read = support::read(&store, &name(stream), ReadFrom::Start, 1 << 20, Moment::default());
                assert_eq!(texts(&read.unwrap()), [content(&stream[..1])], "{case}");
            }
            assert_eq!(digest(&store), digest(&twin), "{case}");
            let view = store.replica().unwrap().export().unwrap();
            view.rows(1, 0..20_000, &mut bytes::BytesMut::new()).unwrap();
        }
        let store = open(&path);
        assert_eq!(store.replica().unwrap().rewrite(), Ok(true), "{case}");
        assert_eq!((scrub(&store), store.damage()), (vec![], None), "{case}");
        assert_eq!(digest(&store), digest(&twin), "{case}");
    }
}

#[test]
fn export_does_not_pass_over_an_unusable_page_that_is_needed() {
    for needle in ["message 00", "message 05", "message 11"] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("store");
        fill_long(&open(&path), 1);
        flip_key(&path, needle);
        assert!(export(&open(&path)).unwrap_err().damage().is_some(), "{needle}");
    }
}

/// Removing a key also reads branches, and the neighbours that its page is merged with.
#[test]
fn housekeeping_fails_only_a_store_that_can_take_no_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let store = open(&path);
    fill(&store);
    let numbers = (0..STREAMS).filter(|number| number % 5 > 0);
    let deletes = numbers.flat_map(|number| ["fork", "stream"].map(|kind| name(&format!("{kind}/{number}"))));
    apply(&store, deletes.map(commands::delete));
    drop(store);
    let (file, mut survived) = (fs::read(&path).unwrap(), 0);
    for (offset, bit) in flips(&file).into_iter().step_by(4) {
        let open_damaged = || {
            fs::write(&path, &file).unwrap();
            flip(&path, offset, bit);
            RedbStorage::open(&options(&path, 1 << 20))
        };
        let Ok(store) = open_damaged() else { continue };
        if settle(&store).and_then(|()| store.checkpoint()).is_ok() {
            survived += usize::from(store.damage().is_some());
            continue;
        }
        let error = store.maintain().unwrap_err().to_string();
        assert!(error.contains("damaged: the page at byte"), "byte {offset}: {error}");
        drop(store);
        assert!(open_damaged().unwrap().checkpoint().is_err(), "byte {offset}");
    }
    assert!(survived > 5, "{survived}");
}

#[test]
fn rehearsal_finds_damage_without_failing_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let store = open(&path);
    fill(&store);
    let intact = export(&store).unwrap();
    let later = Moment::from(Timestamp::from_millis(10_000_000));
    let replica = store.replica().unwrap();
    let expire_all = || replica.rehearse(later, Expire::new(later, 1000).into());
    assert_eq!(expire_all(), Ok(()));
    assert!(export(&store).unwrap() == intact);
    flip_text(&path, "fork/77");
    assert!(expire_all().unwrap_err().damage().is_some());
    assert!(store.damage().is_some());
    apply(&store, [commands::append(name("stream/99"), text("more"))]);
}
