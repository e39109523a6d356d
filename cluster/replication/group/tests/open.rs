//! What a replica's state makes of the files that it finds.

use std::path::Path;
use std::sync::Arc;

use weir_consensus::raft::ReplicatedState as _;
use weir_consensus::version::Versions;
use weir_storage::command::{Batch, Upgrade};
use weir_storage::{Moment, RealFiles, RulesVersion};

use crate::base::disk::{SnapshotMark, StoreFile};
use crate::replication::group::{StoreKind, StreamsState};

fn open(dir: &Path) -> StreamsState {
    let file = StoreFile::new(Arc::new(RealFiles), dir.join("streams.redb"), 1 << 20);
    StreamsState::open(file.open().unwrap(), StoreKind::Replaceable(file), Arc::default()).unwrap()
}

#[test]
fn consensus_and_storage_agree_on_newest_version() {
    assert_eq!(Versions::KNOWN.newest, RulesVersion::NEWEST.number());
}

#[test]
fn open_reads_snapshot_mark() {
    let dir = tempfile::tempdir().unwrap();
    assert!(!open(dir.path()).came_by_snapshot());
    let mark = SnapshotMark::at(Arc::new(RealFiles), dir.path().join("streams.snapshot")).unwrap();
    mark.set().unwrap();
    assert!(open(dir.path()).came_by_snapshot());
}

#[test]
fn open_deletes_unfinished_copies_and_snapshots() {
    let dir = tempfile::tempdir().unwrap();
    assert!(!open(dir.path()).take_interrupted_copy());
    let leftovers = ["rebuild", "incoming", "incoming-0", "incoming-3"];
    let leftovers = leftovers.map(|extension| dir.path().join("streams").with_extension(extension));
    for path in &leftovers {
        std::fs::write(path, "half").unwrap();
    }
    let machine = open(dir.path());
    assert!(!leftovers.iter().any(|path| path.exists()));
    assert!(machine.take_interrupted_copy());
    assert!(!machine.take_interrupted_copy());
}

#[test]
fn store_with_newer_rules_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut batch = Batch::of([Upgrade::new(RulesVersion::NEWEST)], Moment::default());
    batch.durable = true;
    open(dir.path()).store().apply(batch).unwrap();
    let older = Versions {
        oldest: 1,
        newest: RulesVersion::NEWEST.number() - 1,
    };
    let refused = open(dir.path()).with_versions(older).err().unwrap();
    assert!(refused.to_string().contains("a newer Weir wrote this"), "{refused}");
}
