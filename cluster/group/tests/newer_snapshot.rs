//! A snapshot from a program with newer rules is refused before it replaces the store.

#![allow(deprecated, reason = "these tests use the released trait")]

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use tempfile::TempDir;
use weir_consensus::raft::ReplicatedState as _;
use weir_consensus::version::Versions;
use weir_proto::raft as pb;
use weir_storage::{Batch, Command, Moment, Op, RealFiles, RedbOptions, RedbStorage, RulesVersion, Storage as _};

use crate::disk::{SnapshotMark, StoreFile};
use crate::group::{StoreKind, StreamsState};

fn options(dir: &TempDir, name: &str) -> RedbOptions {
    RedbOptions {
        path: dir.path().join(name),
        cache_bytes: 1 << 20,
        waits_for_space: true,
    }
}

/// The streams of a replica that has applied entry `index`.
pub(crate) fn machine_at(options: RedbOptions, index: u64) -> StreamsState {
    let store = RedbStorage::open(&options).unwrap();
    let leader = Some(pb::LeaderId { term: 1, replica: 1 });
    let applied = pb::Applied {
        log_id: Some(pb::LogId { leader, index }),
        ..pb::Applied::default()
    };
    let batch = Batch {
        commands: Vec::new(),
        applied: Some(applied.encode_to_vec().into()),
        durable: true,
    };
    store.apply(batch).unwrap();
    let kind = StoreKind::Replaceable(StoreFile::new(Arc::new(RealFiles), options.path, options.cache_bytes));
    StreamsState::open(Arc::new(store), kind, Arc::default()).unwrap()
}

#[test]
fn consensus_and_storage_agree_on_newest_version() {
    assert_eq!(Versions::KNOWN.newest, RulesVersion::NEWEST.number());
}

#[test]
fn open_reads_snapshot_mark() {
    let dir = tempfile::tempdir().unwrap();
    let open = || machine_at(options(&dir, "streams.redb"), 5);
    assert!(!open().came_by_snapshot());
    let mark = SnapshotMark::at(Arc::new(RealFiles), dir.path().join("streams.snapshot")).unwrap();
    mark.set().unwrap();
    assert!(open().came_by_snapshot());
}

#[test]
fn install_with_newer_rules_keeps_old_store() {
    let dir = tempfile::tempdir().unwrap();
    let upgraded = RedbStorage::open(&options(&dir, "newer.redb")).unwrap();
    let batch = Batch {
        commands: vec![Command {
            at: Moment::default(),
            op: Op::Upgrade(RulesVersion::NEWEST),
        }],
        applied: None,
        durable: true,
    };
    upgraded.apply(batch).unwrap();
    drop(upgraded);
    let newer = machine_at(options(&dir, "newer.redb"), 8);
    let older = Versions {
        oldest: 1,
        newest: RulesVersion::NEWEST.number() - 1,
    };
    let own = machine_at(options(&dir, "own.redb"), 5).with_versions(older).unwrap();

    let (position, source) = newer.snapshot().unwrap();
    let mut sink = own.receive().unwrap();
    let mut cursor = Some(Bytes::new());
    while let Some(at) = cursor {
        let (chunk, next) = source.chunk(&at, usize::MAX).unwrap();
        sink.put(chunk).unwrap();
        cursor = next;
    }
    let refused = own.install(sink.finish().unwrap(), position).unwrap_err();
    assert!(refused.to_string().contains("a newer Weir wrote this"), "{refused}");
    assert_eq!(own.position().unwrap().index(), 5);
    assert_eq!(own.store().rules(), Ok(RulesVersion::FIRST));
    drop(own);
    let reopened = RedbStorage::open(&options(&dir, "own.redb")).unwrap();
    assert_eq!(reopened.rules(), Ok(RulesVersion::FIRST));
}
