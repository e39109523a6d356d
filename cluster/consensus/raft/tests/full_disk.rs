//! A replica whose disk has no space for a checkpoint keeps applying entries, and purges the log as far as its state
//! is durable.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::time::timeout;
use weir_proto::{entry, raft as pb};

use super::confirmation::{KEY, PATIENCE};
use super::initial_members::open_journal;
use super::no_peers;
use crate::raft::{
    ApplyResult, Guards, LogEntry, PendingCheckpoint, Position, RaftSettings, Replica, ReplicaOptions, ReplicatedState,
    SnapshotSink, SnapshotSource, Staged, StateHash,
};

/// A state that stores only its position.
#[derive(Default)]
pub(crate) struct Counter {
    position: Mutex<Position>,
    pub(super) is_full: Arc<AtomicBool>,
    pub(super) came_by_snapshot: bool,
}

impl Counter {
    /// A state at entry `index`.
    pub(super) fn at(index: u64) -> Self {
        let leader = Some(pb::LeaderId { term: 1, replica: 1 });
        let counter = Self::default();
        counter.position.lock().log_id = Some(pb::LogId { leader, index });
        counter
    }
}

/// Takes any bytes for a snapshot.
#[derive(Default)]
struct Gathered(Vec<u8>);

impl SnapshotSink for Gathered {
    fn put(&mut self, chunk: Bytes) -> io::Result<()> {
        self.0.extend_from_slice(&chunk);
        Ok(())
    }

    fn finish(self: Box<Self>) -> io::Result<Staged> {
        Ok(Staged(Box::new(self.0)))
    }
}

fn never<T>() -> io::Result<T> {
    Err(io::Error::other("not in this test"))
}

impl ReplicatedState for Counter {
    fn position(&self) -> io::Result<Position> {
        Ok(self.position.lock().clone())
    }

    fn apply(&self, entries: Vec<LogEntry>, position: Position) -> io::Result<Vec<ApplyResult>> {
        *self.position.lock() = position;
        Ok(entries.iter().map(|_| ApplyResult::nothing()).collect())
    }

    fn begin_checkpoint(&self, _log_end: u64) -> io::Result<PendingCheckpoint> {
        if self.is_full.load(Ordering::SeqCst) {
            Err(io::ErrorKind::StorageFull.into())
        } else {
            Ok(Box::new(|| Ok(())))
        }
    }

    fn snapshot(&self) -> io::Result<(Position, Arc<dyn SnapshotSource>)> {
        Ok((self.position()?, Arc::new(super::skipped_snapshot::OneChunk)))
    }

    fn came_by_snapshot(&self) -> bool {
        self.came_by_snapshot
    }

    fn state_hash(&self) -> io::Result<StateHash> {
        never()
    }

    fn receive(&self) -> io::Result<Box<dyn SnapshotSink>> {
        Ok(Box::new(Gathered::default()))
    }

    fn install(&self, _staged: Staged, _position: Position) -> io::Result<()> {
        never()
    }
}

/// Opens the only replica of a group, and waits until it leads.
pub(crate) async fn open_alone(dir: &TempDir, machine: Counter) -> Arc<Replica> {
    open_guarded(dir, machine, Arc::default()).await
}

pub(super) async fn open_guarded(dir: &TempDir, machine: Counter, guards: Arc<Guards>) -> Arc<Replica> {
    let opened = Replica::open(ReplicaOptions {
        guards,
        group: KEY.group,
        replica: KEY.replica,
        journal: open_journal(dir),
        peers: no_peers(1),
        machine: Arc::new(machine),
        settings: RaftSettings::default(),
        keep_log_bytes: 1 << 20,
        initial_members: Some(BTreeMap::from([(KEY.replica, 1)])),
    });
    let replica = opened.await.unwrap();
    write(&replica).await;
    replica
}

pub(super) async fn write(replica: &Replica) {
    let write = async {
        while replica.writer.write(&entry::Batch::default()).await.is_err() {
            tokio::time::sleep(PATIENCE / 1000).await;
        }
    };
    timeout(PATIENCE, write).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_continues_when_full_disk_blocks_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let machine = Counter::default();
    let is_full = Arc::clone(&machine.is_full);
    let replica = open_alone(&dir, machine).await;
    replica.checkpointer.checkpoint().await.unwrap();
    // Not from the status: openraft responds to a write before it updates its metrics.
    let durable = replica.machine.position().unwrap().index();
    is_full.store(true, Ordering::SeqCst);
    write(&replica).await;

    // To purge the log.
    replica.handle.raft.trigger().snapshot().await.unwrap();
    write(&replica).await;
    let mut metrics = replica.handle.raft.data_metrics();
    let told = async {
        while metrics.borrow_and_update().snapshot.map(|id| id.index) != Some(durable) {
            metrics.changed().await.unwrap();
        }
    };
    timeout(PATIENCE, told).await.unwrap();
    // For a follower that lags.
    let asked = timeout(PATIENCE, replica.handle.raft.get_snapshot()).await.unwrap();
    assert!(asked.unwrap().is_some());
    write(&replica).await;
    replica.close().await.unwrap();
}
