//! Free pages return to the file system, and no other page does.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use ::redb::StorageBackend;
use weir_protocol::{ContentType, Create, Lifetime, Payload, StreamName};

use super::may_block::apply;
use crate::backends::redb::internals::allocator::Allocator;
use crate::backends::redb::internals::reclaim::{GRACE, MEASURE_INTERVAL};
use crate::backends::redb::space::set_free_bytes;
use crate::backends::redb::{RealFiles, RedbOptions, RedbStorage, SparseFile, StoreFiles};
use crate::contract::{Maintenance as _, Queries as _};
use crate::types::command::{self};
use crate::types::damage::ScrubCursor;
use crate::types::disk_usage::{DiskPressure, Reclaimed};

const MIB: u64 = 1 << 20;

/// Real files, with a record of the holes that were punched.
#[derive(Debug, Clone, Default)]
struct Holes(Arc<Mutex<Vec<Range<u64>>>>);

impl StoreFiles for Holes {
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
        RealFiles.open(path)
    }

    fn open_sparse(&self, path: &Path) -> io::Result<Option<Box<dyn SparseFile>>> {
        Ok(Some(Box::new((self.clone(), RealFiles.open_sparse(path)?.unwrap()))))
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

impl SparseFile for (Holes, Box<dyn SparseFile>) {
    fn disk_bytes(&self) -> io::Result<u64> {
        self.1.disk_bytes()
    }

    fn punch_hole(&self, bytes: Range<u64>) -> io::Result<()> {
        self.0.0.lock().unwrap().push(bytes.clone());
        self.1.punch_hole(bytes)
    }
}

struct Fixture {
    store: RedbStorage,
    holes: Holes,
    now: Mutex<Instant>,
    dir: tempfile::TempDir,
}

fn options(path: &Path) -> RedbOptions {
    RedbOptions {
        path: path.to_owned(),
        cache_bytes: 1 << 18,
        waits_for_space: true,
    }
}

fn name(number: u8) -> StreamName {
    StreamName::new(&number.to_string()).unwrap()
}

/// The hash of a store, whose pages must all be intact.
fn verified(store: &RedbStorage) -> impl PartialEq + std::fmt::Debug + use<> {
    let mut cursor = ScrubCursor::default();
    while !cursor.is_done() {
        assert_eq!(store.scrub(&mut cursor, u64::MAX).unwrap().damage, []);
    }
    assert_eq!(store.damage(), None);
    store.replica().unwrap().export().unwrap().digest().unwrap()
}

impl Fixture {
    fn with_streams(count: u8) -> Self {
        let (dir, holes) = (tempfile::tempdir().unwrap(), Holes::default());
        let store = RedbStorage::open_in(&options(&dir.path().join("store")), Arc::new(holes.clone())).unwrap();
        let now = Mutex::new(Instant::now());
        let fixture = Self { store, holes, now, dir };
        fixture.create(0..count);
        fixture.store.checkpoint().unwrap();
        fixture
    }

    /// Creates streams of nearly 1 MiB.
    fn create(&self, numbers: Range<u8>) {
        for number in numbers {
            let create = Create {
                content_type: Some(ContentType::parse("text/plain").unwrap()),
                lifetime: Lifetime::Forever,
                payload: Payload::single(vec![number + 1; 1_000_000].into()).unwrap(),
                closed: false,
                fork: None,
            };
            apply(&self.store, command::Create::new(name(number), create).into());
        }
    }

    fn delete(&self, numbers: impl Iterator<Item = u8>) {
        numbers.for_each(|number| apply(&self.store, command::Delete::new(name(number)).into()));
        self.store.checkpoint().unwrap();
        while self.store.maintain().unwrap() {}
    }

    fn reclaim_after(&self, wait: Duration, pressure: DiskPressure) -> Reclaimed {
        let mut now = self.now.lock().unwrap();
        *now += wait;
        let steps = std::iter::repeat_with(|| self.store.replica().unwrap().reclaim(*now, pressure).unwrap());
        steps.take(10_000).find(|step| *step != Reclaimed::More).unwrap()
    }

    /// Advances time until the store counts as idle and begins a pass.
    fn mark(&self) {
        for _ in 0..2 {
            self.reclaim_after(MEASURE_INTERVAL, DiskPressure::Low);
        }
    }

    fn disk_mib(&self) -> u64 {
        File::open(&self.store.options.path).unwrap().disk_bytes().unwrap() / MIB
    }

    fn usage_mib(&self) -> (u64, u64) {
        let usage = self.store.replica().unwrap().disk_usage().unwrap();
        (usage.live_bytes / MIB, usage.reusable_bytes / MIB)
    }
}

#[test]
fn allocator_state_matches_redb_stats() {
    let fixture = Fixture::with_streams(6);
    fixture.delete([1, 4].into_iter());
    fixture.mark();
    let Fixture { store, dir, .. } = fixture;
    drop(store);
    let store = RedbStorage::open(&options(&dir.path().join("store"))).unwrap();
    let open = store.store.open();
    let allocator = Allocator::read(open.control.file().unwrap(), &mut |_| {}).unwrap();
    let stats = open.database.begin_write().unwrap().stats().unwrap();
    assert_eq!(allocator.unwrap().allocated_bytes, stats.allocated_pages() * 4096);
}

#[test]
fn idle_store_returns_free_pages_then_stops_writing() {
    let fixture = Fixture::with_streams(20);
    fixture.delete(0..18);
    let content = verified(&fixture.store);
    fixture.mark();
    assert_eq!((fixture.usage_mib().0, fixture.disk_mib()), (2, 20));
    assert!(fixture.usage_mib().1 >= 17);
    assert_eq!(
        fixture.reclaim_after(GRACE, DiskPressure::Low),
        Reclaimed::WorthRewriting
    );
    assert_eq!((fixture.usage_mib(), fixture.disk_mib()), ((2, 0), 2));
    assert_eq!(verified(&fixture.store), content);

    assert!(fixture.store.replica().unwrap().rewrite().unwrap());
    fixture.mark();
    let written_bytes = fixture.store.store.open().control.written_bytes();
    for pressure in [DiskPressure::Low, DiskPressure::High, DiskPressure::Low] {
        assert_eq!(fixture.reclaim_after(GRACE, pressure), Reclaimed::Done);
    }
    assert_eq!(fixture.store.store.open().control.written_bytes(), written_bytes);
}

#[test]
fn store_with_unflushed_writes_makes_no_checkpoint_of_its_own() {
    let fixture = Fixture::with_streams(1);
    fixture.create(1..2);
    fixture.store.checkpoint().unwrap();
    fixture.create(2..3);
    let written_bytes = || fixture.store.store.open().control.written_bytes();
    let before = written_bytes();
    fixture.mark();
    assert_eq!(written_bytes(), before);
}

/// Holes need no free space, so this works although no copy fits.
#[test]
fn reclaim_is_immediate_on_nearly_full_disk() {
    let fixture = Fixture::with_streams(16);
    set_free_bytes(5 * MIB);
    fixture.delete((0..16).step_by(2));
    assert!(!fixture.store.replica().unwrap().shrink().unwrap());
    fixture.reclaim_after(Duration::ZERO, DiskPressure::High);
    assert_eq!(
        (fixture.disk_mib(), fixture.store.replica().unwrap().reusable_bytes()),
        (8, 0)
    );
}

#[test]
fn steady_load_keeps_reused_pages() {
    let fixture = Fixture::with_streams(4);
    let mut sizes = Vec::new();
    for first in (0..60).step_by(2) {
        fixture.create(first + 4..first + 6);
        fixture.delete(first..first + 2);
        fixture.store.checkpoint().unwrap();
        fixture.store.checkpoint().unwrap();
        assert_eq!(
            fixture.reclaim_after(MEASURE_INTERVAL, DiskPressure::Low),
            Reclaimed::Done
        );
        sizes.push(fixture.disk_mib());
    }
    assert!(!fixture.holes.0.lock().unwrap().is_empty(), "no pass was made");
    // The first pass ends in the seventh round. Before it, redb may cut off the end of the file.
    assert!(sizes[6..].iter().all(|size| *size == 6), "{sizes:?}");
}

#[test]
fn reclaim_keeps_pages_of_open_reader() {
    let fixture = Fixture::with_streams(9);
    fixture.delete(0..4);
    fixture.mark();
    let export = fixture.store.replica().unwrap().export().unwrap();
    let content = export.digest().unwrap();
    fixture.delete(4..8);
    for _ in 0..2 {
        fixture.reclaim_after(GRACE, DiskPressure::High);
    }
    assert_eq!((fixture.disk_mib(), export.digest().unwrap()), (5, content));
    drop(export);
    fixture.mark();
    fixture.reclaim_after(GRACE, DiskPressure::Low);
    assert_eq!(fixture.disk_mib(), 1);
}

/// It does not matter which holes and writes survive the crash.
#[test]
fn crash_during_reclaim_recovers_last_checkpoint() {
    let fixture = Fixture::with_streams(10);
    fixture.delete(0..6);
    fixture.mark();
    // These take marked pages.
    fixture.create(10..12);
    fixture.store.checkpoint().unwrap();
    let (durable, synced) = (verified(&fixture.store), fs::read(&fixture.store.options.path).unwrap());
    // An export flushes, so these changes reach the file without being durable.
    fixture.create(12..13);
    apply(&fixture.store, command::Delete::new(name(7)).into());
    let applied = verified(&fixture.store);
    fixture.store.maintain().unwrap();
    for _ in 0..2 {
        fixture.reclaim_after(GRACE, DiskPressure::High);
    }
    assert_eq!((verified(&fixture.store), fixture.disk_mib()), (applied, 7));

    let crashed = fixture.dir.path().join("crashed");
    let holes = fixture.holes.0.lock().unwrap();
    let written = fs::read(&fixture.store.options.path).unwrap();
    for (image, every) in [(&synced, 1), (&synced, 2), (&written, 1)] {
        fs::write(&crashed, image).unwrap();
        let file = File::options().write(true).open(&crashed).unwrap();
        for hole in holes.iter().step_by(every) {
            file.punch_hole(hole.clone()).unwrap();
        }
        let store = RedbStorage::open(&options(&crashed)).unwrap();
        assert_eq!(verified(&store), durable);
        // Dead space is found without any record of the deletes.
        while store
            .replica()
            .unwrap()
            .reclaim(Instant::now(), DiskPressure::High)
            .unwrap()
            == Reclaimed::More
        {}
        assert_eq!(file.disk_bytes().unwrap() / MIB, 6);
    }
}

#[test]
fn holes_erase_no_concurrent_write() {
    let fixture = Fixture::with_streams(2);
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for first in (0..40).step_by(2) {
                fixture.create(first + 2..first + 4);
                fixture.delete(first..first + 2);
                verified(&fixture.store);
            }
        });
        while !writer.is_finished() {
            fixture.reclaim_after(Duration::ZERO, DiskPressure::High);
            thread::sleep(Duration::from_millis(1));
        }
    });
    verified(&fixture.store);
    assert!(!fixture.holes.0.lock().unwrap().is_empty());
}
