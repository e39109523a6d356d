//! Scrubs and repairs the files that all of a node's replicas depend on: its journal, its identity and the meta state.
//!
//! A running node has all that it needs from them in memory, so it repairs them without another node: it writes the identity and
//! the meta state again, and the journal retires a damaged segment. Their damage is reported as that of group 0.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_consensus::raft::rest;
use weir_journal::{Disk, ScrubCursor, is_lost_name};
use weir_proto::control::{self as pb, replica_problem::Kind};

use super::Repairs;
use super::scrub::{STEP_BYTES, pause_after};
use crate::base::disk::is_damage;
use crate::control::{IDENTITY_FILE, Identity};
use crate::replication::replicas::{StorageKind, addresses};

const ROUND_PAUSE: Duration = Duration::from_millis(500);
const RECORD_RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Retiring a segment takes a checkpoint and a purge of each replica. If it takes longer than this, something prevents it.
const RETIREMENT_TIME: Duration = Duration::from_secs(60);

/// A node's own files.
pub(crate) struct NodeFiles {
    pub(crate) dir: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    /// The expected content of the identity file. Locked while the file is read or written.
    identity: Mutex<Identity>,
    /// Whether this process has replaced a damaged node.
    has_rejoined: bool,
    damaged: Mutex<BTreeMap<FileKind, DamagedFile>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FileKind {
    Journal,
    Identity,
    MetaState,
}

struct DamagedFile {
    file: PathBuf,
    cause: String,
    since: Instant,
    repair_error: Option<String>,
}

impl NodeFiles {
    pub(crate) fn new(dir: PathBuf, disk: Arc<dyn Disk>, identity: Identity, has_rejoined: bool) -> Self {
        Self {
            dir,
            disk,
            identity: Mutex::new(identity),
            has_rejoined,
            damaged: Mutex::default(),
        }
    }

    pub(super) fn has_rejoined(&self) -> bool {
        self.has_rejoined
    }

    pub(super) fn problems(&self) -> Vec<pb::ReplicaProblem> {
        let problem = |damaged: &DamagedFile| pb::ReplicaProblem {
            group: 0,
            kind: Kind::Damaged.into(),
            file: damaged.file.display().to_string(),
            stream: None,
            cause: damaged.cause.clone(),
            repair_error: damaged.repair_error.clone(),
        };
        self.damaged.lock().values().map(problem).collect()
    }

    fn report(&self, kind: FileKind, file: &Path, cause: String) {
        let mut all = self.damaged.lock();
        if !all.contains_key(&kind) {
            tracing::error!(group = 0, file = %file.display(), cause, "replica is damaged");
        }
        all.entry(kind).or_insert_with(|| DamagedFile {
            file: file.to_owned(),
            cause,
            since: Instant::now(),
            repair_error: None,
        });
    }

    fn is_identity_intact(&self) -> io::Result<bool> {
        let identity = self.identity.lock();
        match Identity::read(&*self.disk, &self.dir) {
            Ok(stored) => Ok(stored.uuid == identity.uuid && stored.member.is_some()),
            Err(error) if is_damage(&error) || is_lost_name(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn save_identity(&self) -> io::Result<()> {
        let identity = self.identity.lock();
        identity.save(&*self.disk, &self.dir).map_err(io::Error::other)
    }

    /// Stores the peers' addresses in the identity file. Returns whether it has them now.
    fn record_peers(&self, peers: BTreeMap<u64, String>) -> bool {
        let mut identity = self.identity.lock();
        let mut changed = identity.clone();
        if let Some(member) = &mut changed.member {
            member.peers = peers;
        }
        let is_recorded = changed == *identity || changed.save(&*self.disk, &self.dir).is_ok();
        if is_recorded {
            *identity = changed;
        }
        is_recorded
    }
}

impl Repairs {
    /// Runs forever, unless the node keeps everything in memory.
    pub(super) async fn maintain_node_files(&self) {
        if let Some(files) = self.files.get() {
            tokio::join!(
                self.verify_names(files),
                self.repair_node_files(files),
                self.follow_peers(files),
                self.delete_old_files(&files.dir)
            );
        }
    }

    /// Keeps the identity's addresses current. With a damaged meta state, they may be the node's only way to reach others.
    async fn follow_peers(&self, files: &Arc<NodeFiles>) {
        let mut states = self.meta.states();
        loop {
            let files = Arc::clone(files);
            let peers = addresses(&states.borrow_and_update()).collect();
            let is_recorded = blocking(move || files.record_peers(peers)).await.unwrap_or_default();
            if !is_recorded {
                sleep(RECORD_RETRY_PAUSE).await;
            } else if states.changed().await.is_err() {
                return;
            }
        }
    }

    /// Detects open files that were deleted or replaced, including the stores. A scrub would come too late: their data is lost
    /// when the process ends.
    async fn verify_names(&self, files: &Arc<NodeFiles>) {
        // Other stores cannot be written again, so a directory that was only moved away must stay missing.
        if self.manager.options().kind != StorageKind::Redb {
            return;
        }
        let mut last_identity = None;
        let mut verified = None;
        loop {
            rest(ROUND_PAUSE * 2).await;
            let small_files = [Some(files.dir.join(IDENTITY_FILE)), self.meta.path()];
            let disk = self.disk();
            let versions = blocking(move || small_files.map(|path| disk.metadata(&path?).ok()));
            let versions = versions.await.ok();
            let identity = versions.map(|[identity, _]| identity);
            // The whole directory may be another node's now. Skip a round, so that the server can detect that.
            if identity != last_identity {
                last_identity = identity;
                continue;
            }
            let manager = Arc::clone(&self.manager);
            let _ = blocking(move || {
                manager.context().journal.verify_names();
                for local in manager.groups().iter().filter_map(|group| group.host.local()) {
                    local.verify_store_file();
                }
            })
            .await;
            // The small files are read after any change. A failure is left to the next round.
            if versions != verified && self.scrub_small_files(files).await.is_ok() {
                verified = versions;
            }
        }
    }

    /// Reports damage that the journal has found, in a scrub or otherwise.
    fn report_journal(&self, files: &NodeFiles) {
        if let Some(damage) = self.manager.context().journal.take_damage() {
            let cause = format!(
                "at byte {}: expected {}, found {}",
                damage.offset, damage.expected, damage.found
            );
            files.report(FileKind::Journal, &damage.path, cause);
        }
    }

    /// Returns whether the scrub ran to its end. `on_step` gets the bytes of each step.
    pub(super) async fn scrub_node_files(&self, on_step: impl FnMut(u64)) -> bool {
        let Some(files) = self.files.get() else { return true };
        let small_files = self.scrub_small_files(files).await;
        let journal = self.scrub_journal(files, on_step).await;
        let scrubbed = small_files.and(journal);
        if let Err(error) = &scrubbed {
            tracing::warn!(group = 0, %error, "scrub failed");
        }
        scrubbed.is_ok()
    }

    async fn scrub_small_files(&self, files: &Arc<NodeFiles>) -> io::Result<()> {
        let files = Arc::clone(files);
        let meta = Arc::clone(&self.meta);
        let scrubbed = blocking(move || {
            let report = |kind, file: &Path| files.report(kind, file, "it differs from what was written".to_owned());
            if !files.is_identity_intact()? {
                report(FileKind::Identity, &files.dir.join(IDENTITY_FILE));
            }
            if let Some(file) = meta.damaged_file()? {
                report(FileKind::MetaState, &file);
            }
            Ok(())
        });
        scrubbed.await?
    }

    async fn scrub_journal(&self, files: &NodeFiles, mut on_step: impl FnMut(u64)) -> io::Result<()> {
        let mut cursor = ScrubCursor::default();
        loop {
            let journal = Arc::clone(&self.manager.context().journal);
            let began = Instant::now();
            let (step, next_cursor) = blocking(move || {
                let step = journal.scrub(&mut cursor, STEP_BYTES);
                (step, cursor)
            })
            .await?;
            cursor = next_cursor;
            let Some(step) = step.map_err(io::Error::other)? else {
                return Ok(());
            };
            self.report_journal(files);
            self.scrubbed_bytes.fetch_add(step.bytes, Ordering::Relaxed);
            on_step(step.bytes);
            sleep(pause_after(step.bytes, began.elapsed())).await;
        }
    }

    async fn repair_node_files(&self, files: &Arc<NodeFiles>) {
        loop {
            rest(ROUND_PAUSE).await;
            self.report_journal(files);
            let kinds: Vec<FileKind> = files.damaged.lock().keys().copied().collect();
            for kind in kinds {
                let node_files = Arc::clone(files);
                let meta = Arc::clone(&self.meta);
                let written = match kind {
                    FileKind::Journal => {
                        // Until the logs are purged, a restart would find the damage, and the node would have to rejoin.
                        for group in self.manager.groups() {
                            group.host.checkpoint().await;
                        }
                        Ok(())
                    }
                    FileKind::Identity => blocking(move || node_files.save_identity()).await.flatten(),
                    FileKind::MetaState => blocking(move || meta.save_again()).await.flatten(),
                };
                self.record_repair(files, kind, written);
            }
        }
    }

    fn record_repair(&self, files: &NodeFiles, kind: FileKind, written: io::Result<()>) {
        let mut all = files.damaged.lock();
        let Some(damaged) = all.get_mut(&kind) else { return };
        let error = match written {
            Err(error) => Some(error.to_string()),
            Ok(()) if kind == FileKind::Journal && self.manager.context().journal.is_damaged() => {
                let reason = "the segment is still needed: a replica cannot purge its log, or the disk is full";
                (damaged.since.elapsed() >= RETIREMENT_TIME).then(|| reason.to_owned())
            }
            Ok(()) => {
                tracing::info!(group = 0, file = %damaged.file.display(), "replica is repaired");
                // The lock order is a scrub's progress, then the problems. The repair must be counted before the problem
                // is removed.
                drop(all);
                self.count_repair();
                files.damaged.lock().remove(&kind);
                return;
            }
        };
        if damaged.repair_error.is_none()
            && let Some(error) = &error
        {
            tracing::warn!(group = 0, error, "replica cannot be repaired now; retrying");
        }
        damaged.repair_error = error;
    }
}
