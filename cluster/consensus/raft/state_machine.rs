//! openraft's state machine: feeds committed entries to a [`ReplicatedState`], and makes checkpoints and snapshots of
//! it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use openraft::storage::{EntryResponder, RaftLogStorage as _, RaftStateMachine};
use openraft::type_config::alias::SnapshotOf;
use openraft::vote::RaftLeaderId as _;
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use weir_mutant::Breach;

use super::comparisons::Comparisons;
use super::encode;
use super::leader_id::journal_leader;
use super::log_store::{LogStore, MAX_READ_BYTES};
use super::replicated_state::{
    ApplyResult, LogEntry, PendingCheckpoint, Position, ReplicatedState, SnapshotSource, Staged,
};
use super::types::{Entry, LeaderId, LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::blocking::blocking;

/// Entries are applied in chunks, limited by payload bytes and by number.
const MAX_CHUNK_BYTES: usize = MAX_READ_BYTES as usize;
const MAX_CHUNK_ENTRIES: usize = 4096;

/// Pause before checking for disk space again.
const DISK_FULL_PAUSE: Duration = Duration::from_millis(100);

/// Chunks of up to this payload size are applied on the calling thread, unless the state says that this may block.
/// Applying them changes memory and reads a few pages at most. Handing them to another thread and back takes a third of
/// the time of a single write.
const MAX_INLINE_BYTES: u64 = 80 * 1024;

/// A snapshot, as openraft passes it around: to be sent, or received.
pub(super) enum SnapshotData {
    Outgoing(Arc<dyn SnapshotSource>),
    Incoming(Staged),
    /// None is sent: see [`super::copy_notice`].
    Pulled,
}

/// Applies entries to the state, and makes checkpoints.
pub(super) struct StateMachine {
    machine: Arc<dyn ReplicatedState>,
    log: LogStore,
    position: Position,
    /// Position of the last checkpoint that is complete.
    durable: Arc<Mutex<Position>>,
    /// Payload bytes applied since the last checkpoint began.
    bytes_since_checkpoint: u64,
    /// State of the opening phase.
    opening: Opening,
    pub(super) comparisons: Arc<Comparisons>,
}

/// The phase in which a replica is being opened. openraft applies the entries known to be committed, and requests the
/// current snapshot, only to learn its position. It never sends that snapshot, so none is made: that would take time,
/// and space that a full disk may not have.
#[derive(Clone)]
pub(super) struct Opening {
    stored: Position,
    has_ended: Arc<AtomicBool>,
}

impl Opening {
    /// Ends the phase. From now on, requests for a snapshot get a real one.
    pub(super) fn end(&self) {
        self.has_ended.store(true, Ordering::Release);
    }
}

/// A snapshot that has a position, but no data. Sending it fails for this reason, and is tried again later.
struct NotSent(&'static str);

impl SnapshotSource for NotSent {
    fn chunk(&self, _cursor: &bytes::Bytes, _max_bytes: usize) -> io::Result<(bytes::Bytes, Option<bytes::Bytes>)> {
        Err(io::Error::other(self.0))
    }
}

/// A checkpoint's extent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Checkpoint {
    /// Index of its last entry.
    pub(super) index: u64,
    /// Payload bytes applied since the previous checkpoint.
    pub(super) bytes: u64,
}

type Responder = openraft::storage::ApplyResponder<TypeConfig>;

/// Entries that are applied together.
#[derive(Default)]
struct Chunk {
    entries: Vec<LogEntry>,
    responders: Vec<Option<Responder>>,
    bytes: usize,
}

/// Converts an entry for the state, and advances `position` past it.
fn to_log_entry(position: &mut Position, entry: Entry) -> LogEntry {
    position.log_id = Some(encode::log_id_to_pb(&entry.log_id));
    let command = match entry.payload {
        EntryPayload::Blank => None,
        EntryPayload::Normal(command) => encode::body_of(&command),
        EntryPayload::Membership(membership) => {
            let stored = StoredMembership::new(Some(entry.log_id), membership);
            position.membership = encode::stored_to_pb(&stored);
            None
        }
    };
    LogEntry {
        command,
        leader: journal_leader(&entry.log_id.leader_id),
    }
}

/// Converts an entry from the journal for the state, and advances `position` past it.
///
/// # Errors
/// When the entry is malformed.
pub fn advance(position: &mut Position, id: weir_journal::LogId, payload: bytes::Bytes) -> io::Result<LogEntry> {
    let entry = Entry {
        log_id: LogId::new(LeaderId::decode(id.leader.term, id.leader.node), id.index),
        payload: encode::payload_from_bytes(payload)?,
    };
    Ok(to_log_entry(position, entry))
}

impl StateMachine {
    pub(super) fn open(machine: Arc<dyn ReplicatedState>, log: LogStore) -> io::Result<Self> {
        let position = machine.position()?;
        log.history().note_committed(position.log_id);
        log.invariants.note_durable(position.index());
        log.prefetch_for(&machine);
        Ok(Self {
            comparisons: Arc::default(),
            machine,
            log,
            durable: Arc::new(Mutex::new(position.clone())),
            opening: Opening {
                stored: position.clone(),
                has_ended: Arc::default(),
            },
            position,
            bytes_since_checkpoint: 0,
        })
    }

    /// See [`LogStore::fit_to_copied_state`].
    pub(super) async fn fit_log(&self) -> io::Result<()> {
        let Some(applied) = encode::maybe_log_id(self.position.log_id.as_ref())? else {
            return Ok(());
        };
        if self.machine.came_by_snapshot() {
            self.log.fit_to_copied_state(applied).await?;
        }
        self.log.purge_if_damaged(applied).await
    }

    /// Applies the entries that are known to be committed, in chunks of a few MiB. openraft would read 64 entries at a
    /// time, however large they are.
    pub(super) async fn catch_up(&mut self) -> io::Result<()> {
        let end = self.log.read_committed().await?.map_or(0, |log_id| log_id.index + 1);
        loop {
            let next = self.next_index();
            if next >= end {
                return Ok(());
            }
            let entries = self.log.read(next..end, MAX_READ_BYTES).await?;
            if entries.is_empty() {
                return Ok(());
            }
            self.log.prefetch(&entries);
            let mut chunk = Chunk::default();
            for entry in entries {
                self.add(&mut chunk, entry, None)?;
            }
            self.apply_chunk(chunk).await?;
        }
    }

    /// A handle that ends the opening phase.
    pub(super) fn opening(&self) -> Opening {
        self.opening.clone()
    }

    /// Index of the last entry applied.
    pub(super) fn index(&self) -> u64 {
        self.position.index()
    }

    fn is_checkpointed(&self) -> bool {
        self.position.index() == self.durable.lock().index()
    }

    /// The first entry, with the group's members, has index 0.
    fn next_index(&self) -> u64 {
        self.position.log_id.as_ref().map_or(0, |log_id| log_id.index + 1)
    }

    /// Adds an entry to a chunk, and advances `self.position` past it.
    fn add(&mut self, chunk: &mut Chunk, entry: Entry, responder: Option<Responder>) -> io::Result<()> {
        self.log.invariants.may_apply(entry.log_id.index, self.next_index())?;
        let entry = to_log_entry(&mut self.position, entry);
        chunk.bytes += entry.command.as_ref().map_or(0, bytes::Bytes::len);
        chunk.entries.push(entry);
        chunk.responders.push(responder);
        Ok(())
    }

    async fn apply_chunk(&mut self, chunk: Chunk) -> io::Result<()> {
        if chunk.entries.is_empty() {
            return Ok(());
        }
        self.bytes_since_checkpoint += chunk.bytes as u64;
        let mut entries = chunk.entries;
        let bytes = chunk.bytes as u64;
        let responses = loop {
            let machine = Arc::clone(&self.machine);
            let position = self.position.clone();
            let apply = move || {
                if machine.has_room(bytes)? {
                    machine.apply(entries, position).map(Ok)
                } else {
                    Ok(Err(entries))
                }
            };
            let is_quick = bytes <= MAX_INLINE_BYTES && !self.machine.may_block();
            let applied = if is_quick { apply() } else { blocking(apply).await? };
            match applied.inspect_err(|error| self.log.invariants.note_error(error))? {
                Ok(responses) => break responses,
                Err(unapplied) => entries = unapplied,
            }
            tokio::time::sleep(DISK_FULL_PAUSE).await;
            // openraft does not stop this task. It would keep the files of a removed replica open, and so the disk full.
            if self.log.is_closed.load(Ordering::Acquire) {
                return Err(io::Error::other(
                    "the replica was closed while it waited for disk space",
                ));
            }
        };
        let changed = self.machine.take_changed();
        self.log.backlog().note_applied(self.position.index(), changed);
        let mut responses = responses.into_iter();
        for responder in chunk.responders {
            let response = responses.next().unwrap_or_else(ApplyResult::nothing);
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    /// Applies a chunk up to a comparison's entry, which it must not have yet, and takes a view of the state there.
    async fn compare(&mut self, mut chunk: Chunk, entry: Entry, responder: Option<Responder>) -> io::Result<()> {
        let log_id = entry.log_id;
        self.add(&mut chunk, entry, None)?;
        self.apply_chunk(chunk).await?;
        let machine = Arc::clone(&self.machine);
        let view = blocking(move || machine.begin_hash()).await.flatten();
        self.comparisons
            .begin(log_id.index, *log_id.leader_id.node_id(), view.ok());
        if let Some(responder) = responder {
            responder.send(ApplyResult::nothing());
        }
        Ok(())
    }

    /// Starts a checkpoint, if there are new entries with at least `min_bytes` of payload. The returned function
    /// completes it, and blocks.
    ///
    /// The log is made durable first. A state ahead of its own log would be taken for a corrupt one.
    pub(super) async fn begin_checkpoint(
        &mut self,
        min_bytes: u64,
    ) -> io::Result<Option<(Checkpoint, PendingCheckpoint)>> {
        if self.is_checkpointed() || self.bytes_since_checkpoint < min_bytes {
            return Ok(None);
        }
        if !Breach::CheckpointBeforeSync.is_active() {
            self.log.barrier().await?;
        }
        self.log.may_checkpoint(self.position.index())?;
        let machine = Arc::clone(&self.machine);
        let (_, log_end) = self.log.bounds();
        let pending = match blocking(move || machine.begin_checkpoint(log_end)).await? {
            // The log still has what the store lacks.
            Err(error) if is_full(&error) => return Ok(None),
            result => result?,
        };
        let bytes = std::mem::take(&mut self.bytes_since_checkpoint);
        let checkpoint = Checkpoint {
            index: self.position.index(),
            bytes,
        };
        let durable = Arc::clone(&self.durable);
        let invariants = Arc::clone(&self.log.invariants);
        let position = self.position.clone();
        let complete: PendingCheckpoint = Box::new(move || {
            pending()?;
            invariants.note_durable(position.index());
            let mut durable = durable.lock();
            // A snapshot may have been installed meanwhile.
            if position.index() > durable.index() {
                *durable = position;
            }
            Ok(())
        });
        Ok(Some((checkpoint, complete)))
    }

    /// A snapshot to be sent to another replica.
    ///
    /// Never waits for disk space: entries are applied only after this returns.
    pub(super) async fn snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotData>> {
        let is_checkpointed = self.is_checkpointed();
        if !is_checkpointed {
            self.log.barrier().await?;
            self.log.may_checkpoint(self.position.index())?;
        }
        let machine = Arc::clone(&self.machine);
        let (_, log_end) = self.log.bounds();
        // The caller also applies entries, so none is applied between the checkpoint and the snapshot.
        let snapshot = blocking(move || {
            if !is_checkpointed {
                machine.begin_checkpoint(log_end)?()?;
            }
            machine.snapshot()
        });
        let (position, source) = match snapshot.await? {
            Err(error) if is_full(&error) => {
                return outgoing(
                    &self.position,
                    Arc::new(NotSent("the disk has no space for a checkpoint")),
                );
            }
            result => result?,
        };
        self.log.invariants.note_durable(position.index());
        // `durable` stays: the log is purged only behind checkpoints that `begin_checkpoint` has reported.
        outgoing(&position, source)
    }
}

/// Whether the error is a full disk, so that a later attempt may succeed.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn outgoing(position: &Position, source: Arc<dyn SnapshotSource>) -> io::Result<SnapshotOf<TypeConfig, SnapshotData>> {
    snapshot_at(position, SnapshotData::Outgoing(source))
}

fn snapshot_at(position: &Position, snapshot: SnapshotData) -> io::Result<SnapshotOf<TypeConfig, SnapshotData>> {
    Ok(openraft::storage::Snapshot {
        meta: SnapshotMeta {
            last_log_id: encode::maybe_log_id(position.log_id.as_ref())?,
            last_membership: encode::stored_from_pb(&position.membership)?,
        },
        snapshot,
    })
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let log_id = encode::maybe_log_id(self.position.log_id.as_ref())?;
        Ok((log_id, encode::stored_from_pb(&self.position.membership)?))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunk = Chunk::default();
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            if matches!(&entry.payload, EntryPayload::Normal(command) if *command == encode::comparison()) {
                self.compare(std::mem::take(&mut chunk), entry, responder).await?;
                continue;
            }
            if Breach::SkipEntry.is_active() && entry.log_id.index == 50 {
                continue;
            }
            self.add(&mut chunk, entry, responder)?;
            if chunk.bytes >= MAX_CHUNK_BYTES || chunk.entries.len() >= MAX_CHUNK_ENTRIES {
                self.apply_chunk(std::mem::take(&mut chunk)).await?;
            }
        }
        self.apply_chunk(chunk).await
    }

    /// openraft asks without `force` when the log is to be purged. It then only wants to know up to where the state is
    /// durable.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let snapshot = if force {
            self.snapshot().await
        } else {
            outgoing(
                &self.durable.lock(),
                Arc::new(NotSent("this Raft snapshot only marks where the log can be purged")),
            )
        };
        Some(Builder(Some(snapshot)))
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder(Some(self.snapshot().await))
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let index = meta.last_log_id.map_or(0, |log_id| log_id.index);
        self.log.invariants.may_install(index, self.position.index())?;
        // Installing makes the state durable, so the log must be durable first, including its last truncation.
        self.log.barrier().await?;
        let machine = Arc::clone(&self.machine);
        let staged = match snapshot {
            SnapshotData::Incoming(staged) => staged,
            SnapshotData::Outgoing(source) => {
                let copied = blocking(move || copy(&*machine, &*source)).await;
                copied??
            }
            SnapshotData::Pulled => return Err(io::Error::other("this Raft snapshot has no data")),
        };
        let position = Position {
            log_id: meta.last_log_id.as_ref().map(encode::log_id_to_pb),
            membership: encode::stored_to_pb(&meta.last_membership),
        };
        let machine = Arc::clone(&self.machine);
        let new_position = position.clone();
        let installed = blocking(move || machine.install(staged, new_position)).await;
        installed??;
        *self.durable.lock() = position.clone();
        self.log.invariants.note_durable(index);
        self.position = position;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<TypeConfig, Self::SnapshotData>>, io::Error> {
        if self.position.log_id.is_none() {
            return Ok(None);
        }
        if !self.opening.has_ended.load(Ordering::Acquire) {
            let stored = &self.opening.stored;
            return match stored.log_id {
                None => Ok(None),
                Some(_) => outgoing(stored, Arc::new(NotSent("the replica is being opened"))).map(Some),
            };
        }
        if self.machine.is_pulled() {
            let position = Position {
                log_id: self.log.copy_notices.reported().or(self.position.log_id),
                ..self.position.clone()
            };
            return snapshot_at(&position, SnapshotData::Pulled).map(Some);
        }
        self.snapshot().await.map(Some)
    }
}

/// Stages a snapshot that was never sent to another node.
fn copy(machine: &dyn ReplicatedState, source: &dyn SnapshotSource) -> io::Result<Staged> {
    let mut sink = machine.receive()?;
    let mut cursor = bytes::Bytes::new();
    loop {
        let (chunk, next) = source.chunk(&cursor, MAX_CHUNK_BYTES)?;
        sink.put(chunk)?;
        match next {
            Some(next) => cursor = next,
            None => return sink.finish(),
        }
    }
}

/// Holds a snapshot that was taken when the builder was created.
pub(super) struct Builder(Option<io::Result<SnapshotOf<TypeConfig, SnapshotData>>>);

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotData>, io::Error> {
        self.0
            .take()
            .unwrap_or_else(|| Err(io::Error::other("a Raft snapshot was already built")))
    }
}
