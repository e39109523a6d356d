//! The meta group's replicated state. It is small, so all of it is kept in memory, and in one file.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use tokio::sync::watch;
use weir_consensus::raft::{
    ApplyResult, LogEntry, PendingCheckpoint, Position, Replica, ReplicatedState, SnapshotSink, SnapshotSource, Staged,
    StateHash,
};
use weir_consensus::version::Versions;
use weir_journal::{Disk, is_lost_name};
use weir_meta::{Command, MetaState, StateError};
use weir_proto::{control as pb, raft};
use weir_protocol::invariant::{IS_THOROUGH, META_IS_CONSISTENT};
use weir_storage::StoreFiles;
use xxhash_rust::xxh3::xxh3_128;

use crate::base::disk::{SnapshotMark, damage, read, write_atomically};

/// Layout of the file: checksum of the rest, length of the position, position, state.
const HEAD_BYTES: usize = 8;

/// The control plane's replicated state.
pub(crate) struct MetaGroupState {
    /// The state's file. `None` on a node that keeps everything in memory.
    state_file: Option<StateFile>,
    current: Mutex<Current>,
    /// `None` without a file.
    mark: Option<SnapshotMark>,
    states: watch::Sender<Arc<MetaState>>,
    /// The file's content, if it exists. Locked while the file is written or verified.
    saved: Mutex<Option<Bytes>>,
    newest_version: u32,
}

/// A file on a disk.
pub(crate) struct StateFile {
    pub(crate) disk: Arc<dyn Disk>,
    /// The same disk, for the file's [`SnapshotMark`].
    pub(crate) files: Arc<dyn StoreFiles>,
    pub(crate) dir: PathBuf,
    pub(crate) file: String,
}

#[derive(Debug, Clone, Default)]
struct Current {
    position: Position,
    state: MetaState,
}

fn invalid(what: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

impl MetaGroupState {
    /// Opens the state of a replica of the meta group. Without a file, it is empty.
    pub(crate) fn open(state_file: Option<StateFile>) -> io::Result<Self> {
        let saved = match &state_file {
            Some(state_file) => load(state_file)?,
            None => None,
        };
        let current = match &saved {
            Some(bytes) => decode(bytes)?,
            None => Current::default(),
        };
        Ok(Self {
            mark: match &state_file {
                Some(state_file) => Some(SnapshotMark::at(
                    Arc::clone(&state_file.files),
                    state_file.dir.join(format!("{}.snapshot", state_file.file)),
                )?),
                None => None,
            },
            state_file,
            states: watch::Sender::new(Arc::new(current.state.clone())),
            current: Mutex::new(current),
            saved: Mutex::new(saved),
            newest_version: weir_meta::NEWEST_VERSION,
        })
    }

    /// Limits the supported cluster versions to `versions`, which may be those of an older program.
    pub(crate) fn with_versions(self, versions: Versions) -> io::Result<Self> {
        check_version(self.current().state.cluster_version(), versions.newest)?;
        Ok(Self {
            newest_version: versions.newest,
            ..self
        })
    }

    /// Subscribes to the state.
    pub(crate) fn states(&self) -> watch::Receiver<Arc<MetaState>> {
        self.states.subscribe()
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock()
    }

    /// Serializes the writers of the file. A writer takes the lock before it reads the state, so that an older state
    /// never overwrites a newer one. Closing a replica makes a checkpoint while an earlier one may still be running.
    fn lock_file(&self) -> MutexGuard<'_, Option<Bytes>> {
        self.saved.lock()
    }

    fn save(&self, saved: &mut Option<Bytes>, bytes: Bytes) -> io::Result<()> {
        if let Some(state_file) = &self.state_file {
            write_atomically(&*state_file.disk, &state_file.dir, &state_file.file, &bytes)?;
            *saved = Some(bytes);
        }
        Ok(())
    }

    /// The state's file, if it differs from what was saved. Blocks.
    pub(crate) fn damaged_file(&self) -> io::Result<Option<PathBuf>> {
        let saved = self.lock_file();
        let Some(state_file) = &self.state_file else {
            return Ok(None);
        };
        let is_damaged = match load(state_file) {
            Err(error) if is_lost_name(&error) => true,
            stored => stored? != *saved,
        };
        Ok(is_damaged.then(|| state_file.dir.join(&state_file.file)))
    }

    /// The state's file, unless the node keeps everything in memory.
    pub(crate) fn path(&self) -> Option<PathBuf> {
        self.state_file
            .as_ref()
            .map(|state_file| state_file.dir.join(&state_file.file))
    }

    /// Writes the last checkpoint again. The current state may be ahead of the durable log. Blocks.
    pub(crate) fn save_again(&self) -> io::Result<()> {
        let mut saved = self.lock_file();
        let bytes = saved.clone().unwrap_or_else(|| encode(&Current::default()));
        self.save(&mut saved, bytes)
    }

    /// The state with its position, as a snapshot has them.
    pub(crate) fn encoded(&self) -> Bytes {
        encode(&self.current())
    }

    /// Encodes a state that a recovery has planned, like [`Self::encoded`].
    pub(crate) fn encode(position: Position, state: MetaState) -> Bytes {
        encode(&Current { position, state })
    }

    /// Decodes the result of [`Self::encoded`].
    pub(crate) fn decode(bytes: &[u8]) -> io::Result<(Position, MetaState)> {
        decode(bytes).map(|current| (current.position, current.state))
    }

    /// The state as it will be if all entries in the replica's log are committed.
    pub(crate) async fn with_whole_log(&self, replica: &Replica) -> io::Result<MetaState> {
        let Current { position, mut state } = self.current().clone();
        let apply = |entry| {
            // A command that fails changes nothing.
            let _ = state.apply(decode_command(entry)?);
            Ok(())
        };
        replica.recovery.visit_commands(position.index(), apply).await?;
        Ok(state)
    }

    fn publish(&self, state: &MetaState) {
        self.states.send_replace(Arc::new(state.clone()));
    }
}

/// Refuses a newer version: this program does not know what it changed.
fn check_version(version: u32, newest: u32) -> io::Result<()> {
    if version > newest {
        Err(invalid(StateError::Newer(version)))
    } else {
        Ok(())
    }
}

fn decode_command(entry: Bytes) -> io::Result<Command> {
    let entry = pb::MetaEntry::decode(entry).map_err(invalid)?;
    Command::decode(&entry.command).map_err(invalid)
}

/// The cluster version that a command sets, if it sets one.
fn version_set_by(command: &Command) -> Option<u32> {
    match command {
        Command::Upgrade { to } => Some(*to),
        Command::Bootstrap(bootstrap) => Some(bootstrap.version),
        _ => None,
    }
}

fn load(state_file: &StateFile) -> io::Result<Option<Bytes>> {
    state_file.disk.create_dir(&state_file.dir)?;
    match read(&*state_file.disk, &state_file.dir.join(&state_file.file)) {
        Ok(bytes) => Ok(Some(bytes.into())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn encode(current: &Current) -> Bytes {
    let applied = raft::Applied {
        log_id: current.position.log_id,
        membership: Some(current.position.membership.clone()),
        ..raft::Applied::default()
    };
    let position = applied.encode_to_vec();
    let state = current.state.encode();
    let mut bytes = BytesMut::with_capacity(HEAD_BYTES + position.len() + state.len());
    bytes.put_u32_le(0);
    bytes.put_u32_le(u32::try_from(position.len()).unwrap_or(u32::MAX));
    bytes.put_slice(&position);
    bytes.put_slice(&state);
    let sum = crc32c::crc32c(&bytes[4..]);
    bytes[..4].copy_from_slice(&sum.to_le_bytes());
    bytes.freeze()
}

fn decode(bytes: &[u8]) -> io::Result<Current> {
    let damaged = || damage("the meta group's state is damaged");
    let (sum, rest) = bytes.split_first_chunk::<4>().ok_or_else(damaged)?;
    if u32::from_le_bytes(*sum) != crc32c::crc32c(rest) {
        return Err(damaged());
    }
    let (length, rest) = rest.split_first_chunk::<4>().ok_or_else(damaged)?;
    let split = rest.split_at_checked(u32::from_le_bytes(*length) as usize);
    let (position, state) = split.ok_or_else(damaged)?;
    let applied = raft::Applied::decode(position).map_err(invalid)?;
    Ok(Current {
        position: Position {
            log_id: applied.log_id,
            membership: applied.membership.unwrap_or_default(),
        },
        state: MetaState::decode(state).map_err(invalid)?,
    })
}

impl ReplicatedState for MetaGroupState {
    fn position(&self) -> io::Result<Position> {
        Ok(self.current().position.clone())
    }

    fn apply(&self, entries: Vec<LogEntry>, position: Position) -> io::Result<Vec<ApplyResult>> {
        let mut current = self.current();
        let before = current.state.version();
        let mut responses = Vec::with_capacity(entries.len());
        for entry in entries {
            let Some(command) = entry.command else {
                responses.push(ApplyResult::nothing());
                continue;
            };
            let command = decode_command(command)?;
            if let Some(version) = version_set_by(&command) {
                check_version(version, self.newest_version)?;
            }
            let reply = match current.state.apply(command) {
                Ok(outcome) => pb::meta_reply::Reply::Outcome(outcome.encode().into()),
                Err(error) => pb::meta_reply::Reply::Error(error.encode().into()),
            };
            let reply = pb::MetaReply { reply: Some(reply) };
            responses.push(ApplyResult::new(Bytes::from(reply.encode_to_vec())));
        }
        current.position = position;
        if current.state.version() != before {
            if IS_THOROUGH {
                current
                    .state
                    .check()
                    .map_err(|error| META_IS_CONSISTENT.violated(&error))?;
            }
            self.publish(&current.state);
        }
        Ok(responses)
    }

    /// Writes the whole state at once, as it is small and rarely changes.
    fn begin_checkpoint(&self, log_end: u64) -> io::Result<PendingCheckpoint> {
        let mut saved = self.lock_file();
        let current = self.current().clone();
        match self.save(&mut saved, encode(&current)) {
            // As on a full disk, the log keeps what the file lacks. The repair reports the file.
            Err(error) if is_lost_name(&error) => return Err(io::Error::new(io::ErrorKind::StorageFull, error)),
            result => result?,
        }
        if let Some(mark) = &self.mark
            && current.position.index() <= log_end
        {
            mark.clear(mark.times_set())?;
        }
        Ok(Box::new(|| Ok(())))
    }

    fn snapshot(&self) -> io::Result<(Position, Arc<dyn SnapshotSource>)> {
        let current = self.current();
        Ok((current.position.clone(), Arc::new(SingleChunk(encode(&current)))))
    }

    fn came_by_snapshot(&self) -> bool {
        self.mark.as_ref().is_some_and(SnapshotMark::is_set)
    }

    fn state_hash(&self) -> io::Result<StateHash> {
        let current = self.current().clone();
        Ok(StateHash {
            applied: current.position.index(),
            hash: xxh3_128(&encode(&current)),
        })
    }

    fn receive(&self) -> io::Result<Box<dyn SnapshotSink>> {
        Ok(Box::new(SnapshotBuffer(BytesMut::new())))
    }

    fn install(&self, staged: Staged, position: Position) -> io::Result<()> {
        let bytes = staged
            .0
            .downcast::<Bytes>()
            .map_err(|_| invalid("unexpected kind of Raft snapshot"))?;
        let received = decode(&bytes)?;
        check_version(received.state.cluster_version(), self.newest_version)?;
        if received.position != position {
            return Err(invalid("a Raft snapshot's state does not match its metadata"));
        }
        let mut saved = self.lock_file();
        if let Some(mark) = &self.mark {
            mark.set()?;
        }
        self.save(&mut saved, *bytes)?;
        let mut current = self.current();
        *current = received;
        self.publish(&current.state);
        Ok(())
    }
}

/// A snapshot that consists of a single chunk.
struct SingleChunk(Bytes);

impl SnapshotSource for SingleChunk {
    fn chunk(&self, _cursor: &Bytes, _max_bytes: usize) -> io::Result<(Bytes, Option<Bytes>)> {
        Ok((self.0.clone(), None))
    }
}

struct SnapshotBuffer(BytesMut);

impl SnapshotSink for SnapshotBuffer {
    fn put(&mut self, chunk: Bytes) -> io::Result<()> {
        self.0.put_slice(&chunk);
        Ok(())
    }

    fn finish(self: Box<Self>) -> io::Result<Staged> {
        Ok(Staged(Box::new(self.0.freeze())))
    }
}

#[cfg(test)]
mod tests {
    use weir_journal::RealDisk;

    use super::*;

    #[test]
    fn concurrent_checkpoints_do_not_conflict() {
        let dir = tempfile::tempdir().unwrap();
        let state_file = || StateFile {
            disk: Arc::new(RealDisk),
            files: Arc::new(weir_storage::RealFiles),
            dir: dir.path().to_owned(),
            file: "1.state".to_owned(),
        };
        let machine = MetaGroupState::open(Some(state_file())).unwrap();
        let position = |index| Position {
            log_id: Some(raft::LogId { leader: None, index }),
            ..Position::default()
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..25 {
                        machine.begin_checkpoint(0).unwrap()().unwrap();
                    }
                });
            }
            for index in 1..=100 {
                machine.apply(Vec::new(), position(index)).unwrap();
            }
        });
        machine.begin_checkpoint(0).unwrap()().unwrap();
        assert_eq!(
            MetaGroupState::open(Some(state_file()))
                .unwrap()
                .position()
                .unwrap()
                .index(),
            100
        );
    }
}
