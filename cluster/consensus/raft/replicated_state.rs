//! The trait for what a replica replicates.

use std::any::Any;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use weir_proto::raft as pb;

use super::topics::Topics;

/// The state's position in the log. It is stored with the state, and recovered after a restart.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Position {
    /// The last entry applied.
    pub log_id: Option<pb::LogId>,
    /// The last membership applied.
    pub membership: pb::StoredMembership,
}

impl Position {
    /// Index of the last entry applied, or 0.
    pub fn index(&self) -> u64 {
        self.log_id.as_ref().map_or(0, |log_id| log_id.index)
    }
}

/// A committed entry.
#[derive(Debug, Clone)]
pub struct LogEntry {
    /// The command. `None` for Raft's own entries.
    pub command: Option<Bytes>,
    /// The leader that proposed it.
    pub leader: weir_journal::Leader,
}

/// Result of applying an entry, for the caller that proposed it on this replica. Its type is up to the state machine.
#[derive(Debug)]
pub struct ApplyResult(Box<dyn Any + Send + Sync>);

impl ApplyResult {
    /// The result of a command.
    pub fn new(result: impl Any + Send + Sync) -> Self {
        Self(Box::new(result))
    }

    /// The result of one of Raft's own entries.
    pub fn nothing() -> Self {
        Self::new(())
    }

    /// The result, if it has this type.
    pub fn downcast<T: Any>(self) -> Option<T> {
        self.0.downcast().ok().map(|result| *result)
    }
}

/// A replicated state machine. Calls may block. The caller makes one write call at a time.
pub trait ReplicatedState: Send + Sync + 'static {
    /// The position of the stored state.
    fn position(&self) -> io::Result<Position>;

    /// Whether there is disk space to apply entries of this size now. Committed entries must be applied sooner or
    /// later, so the caller waits until there is.
    fn has_room(&self, _bytes: u64) -> io::Result<bool> {
        Ok(true)
    }

    /// Announces the commands of entries that will probably be applied soon, so that their data can be read from the disk
    /// meanwhile. Must not block, and may be called during other calls.
    fn prefetch(self: Arc<Self>, _commands: &mut dyn Iterator<Item = Bytes>) {}

    /// Applies committed entries in order. `position` is the position after the last of them. Need not be durable.
    fn apply(&self, entries: Vec<LogEntry>, position: Position) -> io::Result<Vec<ApplyResult>>;

    /// The topics for whose changes readers wait at this replica. Must not block.
    fn watched(&self) -> Topics {
        Topics::ALL
    }

    /// The topics that entries have changed since the last call. Must not block.
    fn take_changed(&self) -> Topics {
        Topics::ALL
    }

    /// Whether a restart would find the last checkpoint. Otherwise the log is not purged.
    fn is_in_place(&self) -> bool {
        true
    }

    /// Whether applying a few small entries may block now, on a lock or on the disk. A cheap guess.
    fn may_block(&self) -> bool {
        false
    }

    /// Whether a pending checkpoint has yet to write to the disk.
    fn checkpoints_in_background(&self) -> bool {
        false
    }

    /// Starts a checkpoint of the applied entries. The returned function makes it durable; it blocks, while further
    /// entries can be applied.
    ///
    /// The log must be durable up to the state's position before this call, except for a state that came from a
    /// snapshot. `log_end` is the log's last index. Fails with [`io::ErrorKind::StorageFull`] if a later attempt may
    /// succeed.
    fn begin_checkpoint(&self, log_end: u64) -> io::Result<PendingCheckpoint>;

    /// A view of the current state. The caller makes a checkpoint first, so that all of it is durable.
    fn snapshot(&self) -> io::Result<(Position, Arc<dyn SnapshotSource>)>;

    /// Whether a follower that lacks the log fetches a copy of the state itself. Otherwise its leader sends a snapshot.
    fn is_pulled(&self) -> bool {
        false
    }

    /// Whether the state came from a snapshot, and the log has not reached it in a checkpoint since. Such a state may
    /// be ahead of its log.
    fn came_by_snapshot(&self) -> bool;

    /// A hash of the state, with its position. Reads the whole state, while further entries can be applied.
    fn state_hash(&self) -> io::Result<StateHash>;

    /// Takes a view of the state. The returned function hashes it as [`Self::state_hash`] would have now.
    fn begin_hash(&self) -> io::Result<PendingHash> {
        let hash = self.state_hash()?;
        Ok(Box::new(move || Ok(hash)))
    }

    /// Starts receiving a snapshot. A state that is pulled takes none.
    fn receive(&self) -> io::Result<Box<dyn SnapshotSink>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Replaces the state with a received snapshot, atomically.
    fn install(&self, _staged: Staged, _position: Position) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// The second part of a checkpoint. It blocks.
pub type PendingCheckpoint = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// The second part of hashing a state. It blocks.
pub type PendingHash = Box<dyn FnOnce() -> io::Result<StateHash> + Send>;

/// Equal on all replicas that have applied the same entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateHash {
    /// Index of the last entry applied.
    pub applied: u64,
    /// Hash of everything that the log determines up to that entry.
    pub hash: u128,
}

/// A snapshot to be sent, in chunks.
pub trait SnapshotSource: Send + Sync {
    /// Returns the chunk at `cursor`, of about `max_bytes`, and the cursor of the next one. An empty cursor means the
    /// first chunk. The last chunk has no next cursor.
    fn chunk(&self, cursor: &Bytes, max_bytes: usize) -> io::Result<(Bytes, Option<Bytes>)>;
}

/// Receives the chunks of a snapshot, in order.
pub trait SnapshotSink: Send {
    /// Writes the next chunk.
    fn put(&mut self, chunk: Bytes) -> io::Result<()>;

    /// Makes the snapshot durable, ready to be installed.
    fn finish(self: Box<Self>) -> io::Result<Staged>;
}

/// A received snapshot that is ready to be installed. Its type is private to the implementation.
pub struct Staged(pub Box<dyn Any + Send + Sync>);
