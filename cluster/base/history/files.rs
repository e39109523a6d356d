//! The files in which a node keeps its standing. Both are hints: without them it notices less, and raises no false alarm.
//!
//! `history.json` has its runs and its verdict, and is synced. `seen` has what it has seen of others. That changes with every
//! write, so it is not synced, and may be behind after a power loss.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use weir_consensus::blocking::blocking;
use weir_journal::{Disk, Journal};
use weir_meta::{ClusterId, NodeUuid};
use weir_proto::peer::SeenPositions;

use super::addresses::Claim;
use super::runs::Runs;
use super::{Phase, Standing, Verdict};
use crate::base::disk::{read, seal, unseal, write_atomically};

const RECORD_FILE: &str = "history.json";
const SEEN_FILE: &str = "seen";

/// The shortest time between two writes of `seen`.
const SAVE_PAUSE: Duration = Duration::from_millis(100);

/// The content of `history.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Record {
    /// A node that has rejoined has another one, and inherits nothing.
    uuid: NodeUuid,
    runs: Runs,
    #[serde(default)]
    led_in_run: u64,
    #[serde(default)]
    has_own_writes: bool,
    verdict: Option<Verdict>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    interrupted_in: Option<u64>,
    marked_history: u64,
    #[serde(default)]
    claim: Claim,
}

/// Where a node keeps its standing.
pub(crate) struct Files {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    cluster: ClusterId,
    uuid: NodeUuid,
    /// What `history.json` has. Locked while either file is written.
    saved: Mutex<Option<Record>>,
}

impl Files {
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: PathBuf, cluster: ClusterId, uuid: NodeUuid) -> Self {
        Self {
            disk,
            dir,
            cluster,
            uuid,
            saved: Mutex::default(),
        }
    }

    fn read_record(&self) -> Option<Record> {
        let record: Record = unseal(&read(&*self.disk, &self.dir.join(RECORD_FILE)).ok()?).ok()?;
        (record.uuid == self.uuid).then_some(record)
    }

    /// Node ids mean nothing in another cluster, so its id is part of the checksum.
    fn checksum(&self, bytes: &[u8]) -> [u8; 4] {
        crc32c::crc32c_append(crc32c::crc32c(&self.cluster.0.to_be_bytes()), bytes).to_le_bytes()
    }

    /// The file has a checksum, and the positions behind their length. Bytes of a longer version may follow.
    fn read_seen(&self) -> Option<SeenPositions> {
        let bytes = read(&*self.disk, &self.dir.join(SEEN_FILE)).ok()?;
        let (checksum, message) = bytes.split_first_chunk()?;
        let mut rest = message;
        let seen = SeenPositions::decode_length_delimited(&mut rest).ok()?;
        (*checksum == self.checksum(&message[..message.len() - rest.len()])).then_some(seen)
    }

    fn write_seen(&self, seen: &SeenPositions) -> io::Result<()> {
        let message = seen.encode_length_delimited_to_vec();
        let path = self.dir.join(SEEN_FILE);
        let file = self.disk.open(&path).or_else(|_| self.disk.create(&path))?;
        file.write_at(&[&self.checksum(&message), message.as_slice()].concat(), 0)
    }
}

impl Standing {
    /// Names the node, and loads what it has stored. Must precede all messages of a member. Blocks.
    pub(crate) fn load(&self, node: u64, files: Option<Files>) {
        let record = files.as_ref().and_then(Files::read_record);
        let seen = files.as_ref().and_then(Files::read_seen).unwrap_or_default();
        if let Some(files) = files {
            files.saved.lock().clone_from(&record);
            self.files.get_or_init(|| files);
        }
        self.change(|state| {
            state.node = node;
            state.evidence.seen = seen.nodes.into_iter().collect();
            if let Some(record) = record {
                state.evidence.runs = record.runs;
                state.evidence.led_in_run = record.led_in_run;
                state.evidence.has_own_writes = record.has_own_writes;
                state.marked_history = record.marked_history;
                state.addresses.claim = record.claim;
                state.phase = Phase::of(record.verdict, None, record.interrupted_in);
            }
        });
    }

    /// Begins this process's run, and checks what others have told of earlier ones. From now on they record how far this node
    /// is, so it must be known to be no copy of one that runs. Blocks.
    pub(crate) fn begin_run(&self, id: u64, journal: &Arc<Journal>) {
        self.log_verdict();
        let runs = self.state.lock().evidence.runs.and(id, journal.synced_frame());
        // A run that is not stored would be unknown at the next start. So on a full disk, the last one goes on.
        let is_saved = self.save_record(Some(&runs)).is_ok();
        self.change(|state| {
            if is_saved {
                state.evidence.runs = runs;
            }
            state.evidence.journal = Some(Arc::downgrade(journal));
            for (node, seen) in state.evidence.told.clone() {
                state.check(node, &seen, &self.guards);
            }
        });
    }

    /// Ends the run, and writes both files. What others tell from now on may be about the next run.
    pub(crate) async fn end_run(self: &Arc<Self>) {
        self.state.lock().evidence.journal = None;
        self.save().await;
    }

    /// Writes `history.json`, unless that is up to date. Blocks.
    fn save_record(&self, runs: Option<&Runs>) -> io::Result<()> {
        let Some(files) = self.files.get() else {
            return Ok(());
        };
        let mut saved = files.saved.lock();
        let record = {
            let mut state = self.state.lock();
            state.note_writes(&self.guards);
            let phase = state.phase.after_restart(state.history.unwrap_or_default());
            Record {
                uuid: files.uuid,
                runs: runs.unwrap_or(&state.evidence.runs).clone(),
                led_in_run: state.evidence.led_in_run,
                has_own_writes: state.evidence.has_own_writes,
                interrupted_in: phase.interrupted_in(),
                verdict: phase.verdict().cloned(),
                marked_history: state.marked_history,
                claim: state.addresses.claim.clone(),
            }
        };
        if saved.as_ref() != Some(&record) {
            write_atomically(&*files.disk, &files.dir, RECORD_FILE, &seal(&record)?)?;
            *saved = Some(record);
        }
        Ok(())
    }

    /// Makes a standstill durable.
    pub(crate) async fn save_standstill(self: &Arc<Self>) -> io::Result<()> {
        let standing = Arc::clone(self);
        blocking(move || standing.save_record(None))
            .await
            .map_err(io::Error::other)?
    }

    /// Writes both files. A failure is ignored: other nodes repeat what has led to a verdict.
    pub(crate) async fn save(self: &Arc<Self>) {
        let standing = Arc::clone(self);
        let save = move || {
            let _ = standing.save_record(None);
            let Some(files) = standing.files.get() else { return };
            let _saved = files.saved.lock();
            let nodes = standing.state.lock().evidence.seen.clone().into_iter().collect();
            let seen = SeenPositions { nodes };
            if !seen.nodes.is_empty() {
                let _ = files.write_seen(&seen);
            }
        };
        let _ = blocking(save).await;
    }

    /// Keeps the files up to date.
    pub(crate) async fn keep_saved(self: Arc<Self>) {
        let mut changes = self.changes();
        loop {
            self.save().await;
            tokio::time::sleep(SAVE_PAUSE).await;
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = self.unsaved.notified() => {}
                () = self.guards.first_proposal.notified() => {}
            }
        }
    }
}
