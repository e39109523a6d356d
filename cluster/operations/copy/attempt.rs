//! One copy, step by step: chooses a source and a place, downloads the store, and puts it in place of the old one.
//!
//! The replica keeps running meanwhile if it can, and is closed only for the rename.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use prost::Message as _;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_journal::ReplicaKey;
use weir_meta::placement::copy_bytes;
use weir_proto::control::{self as pb, copy_request::Request};
use weir_proto::raft::Applied;
use weir_storage::{ScrubCursor, StorageError};

use super::claims::Claim;
use super::download::{Download, Reply};
use super::holds::Holds;
use super::plan::{self, Candidate, Cause, Place, SpaceFacts};
use super::source::{Source, SourceError};
use super::{Copier, CopyError, need_of};
use crate::base::disk::StoreFile;
use crate::base::work::{Wait, WorkProgress};
use crate::replication::group::{Group, rebuild_file};
use crate::replication::replicas::store_file;

const CACHE_BYTES: usize = 4 << 20;

/// Pause before a chunk is requested again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A copy is read back in steps of this size, so that a shutdown does not wait for the whole file.
const VERIFY_STEP_BYTES: u64 = 512 * 1024;

/// A replica's turn to get a new store.
pub(crate) struct Attempt<'a> {
    pub(crate) copier: &'a Copier,
    pub(crate) claim: &'a Claim<'a>,
    pub(crate) group: &'a Arc<Group>,
    pub(crate) replica: u64,
    pub(crate) cause: Cause,
    pub(crate) progress: &'a WorkProgress,
}

/// A copy that can begin.
struct Planned {
    source: Source,
    /// The source's state has at least the entries up to this index.
    position: u64,
    store_bytes: u64,
    /// Whether the old store is deleted first.
    discards: bool,
    min_free_bytes: u64,
}

impl Attempt<'_> {
    /// Replaces the store, and tries each source that could send it. The result keeps the log that the replica needs next.
    pub(crate) async fn run(&self) -> Result<Holds, CopyError> {
        // A crash may have left a copy behind, which would count as used space.
        let had_copy = self.remove_copy().await;
        let local = self.group.host.local();
        if had_copy || local.is_some_and(|local| local.machine.take_interrupted_copy()) {
            self.progress.start_over("this node has restarted".to_owned());
        }
        let mut failed = BTreeSet::new();
        let mut last_error = None;
        loop {
            let holds = Holds::new(self.group, self.replica);
            let error = match self.plan_and_copy(&holds, &failed).await {
                Ok(()) => return Ok(holds),
                Err(error) => error,
            };
            self.claim.reset();
            holds.release().await;
            match error {
                CopyError::Source { node, .. } => failed.insert(node),
                CopyError::NoSource => return Err(last_error.unwrap_or(error)),
                error => return Err(error),
            };
            last_error = Some(error);
        }
    }

    async fn plan_and_copy(&self, holds: &Holds, failed: &BTreeSet<u64>) -> Result<(), CopyError> {
        let history = self.copier.state().history();
        let planned = self.plan(holds, failed).await?;
        self.check_history(history)?;
        let group = self.group.id();
        let from_node = planned.source.node();
        match self.cause {
            Cause::Behind => tracing::info!(group, from_node, bytes = planned.store_bytes, "copying a replica"),
            Cause::Damaged | Cause::Full => tracing::info!(group, from_node, "rebuilding a replica's store"),
        }
        let Err(error) = self.copy(holds, &planned, history).await else {
            return Ok(());
        };
        let error = match error {
            CopyError::Storage(StorageError::Full) => self.explain_refusal(&planned),
            error => error,
        };
        self.remove_copy().await;
        if !matches!(error, CopyError::NotNeeded) {
            self.progress.start_over(error.to_string());
        }
        Err(error)
    }

    async fn plan(&self, holds: &Holds, failed: &BTreeSet<u64>) -> Result<Planned, CopyError> {
        let healthy = self.copier.healthy_nodes(self.group).await;
        let replies = holds.request(0).await;
        let describe = |(source, reply): &(Source, pb::CopyReply)| Candidate {
            node: source.node(),
            store_bytes: reply.estimated_bytes,
            log_begin: reply.log.map_or(0, |log| log.begin),
            applied: reply.log.map_or(0, |log| log.applied),
            is_leader: reply.log.is_some_and(|log| log.is_leader),
            is_healthy: healthy.contains(&source.node()),
            is_busy: self.copier.claims.has_source(source.node()),
            has_failed: failed.contains(&source.node()),
        };
        let candidates = Vec::from_iter(replies.iter().map(describe));
        let log_begin = self.log_begin();
        let chosen = plan::choose_source(self.cause, &candidates, log_begin).ok_or(CopyError::NoSource)?;
        let mut sources = replies.into_iter().map(|(source, _)| source);
        let source = sources.find(|source| source.node() == chosen.node);
        let host = &self.group.host;
        // Nothing is awaited from here to the claim, so that two copies cannot count on the same space.
        let place = plan::place(SpaceFacts {
            cause: self.cause,
            source_bytes: chosen.store_bytes,
            own_bytes: host.store_bytes(),
            own_file_bytes: self.group.context().disk.file_bytes(&self.store_path()),
            is_voter: self.is_voter(),
            is_dispensable: plan::is_dispensable(&candidates, log_begin, host.other_replicas().len()),
            room: self.copier.room(),
            claimed_bytes: self.copier.claims.claimed_bytes(),
        });
        let (discards, min_free_bytes) = match place {
            Place::Beside { min_free_bytes } => (false, min_free_bytes),
            Place::Instead { min_free_bytes } => (true, min_free_bytes),
            Place::NoRoom { missing_bytes } => return Err(CopyError::NoRoom { missing_bytes }),
            Place::NoGain => return Err(CopyError::NoGain),
        };
        self.claim.begin(chosen.node, copy_bytes(chosen.store_bytes));
        Ok(Planned {
            source: source.ok_or(CopyError::NoSource)?,
            position: chosen.applied,
            store_bytes: chosen.store_bytes,
            discards,
            min_free_bytes,
        })
    }

    async fn copy(&self, holds: &Holds, planned: &Planned, history: u64) -> Result<(), CopyError> {
        let store = self.store_path();
        if planned.discards {
            self.check_needed()?;
            self.copier.close(self.group, self.replica).await?;
            self.copier.discard(&store).await?;
        }
        let fetch = async {
            self.download(holds.session, planned, history).await?;
            self.read_back().await
        };
        let applied = tokio::select! {
            biased;
            applied = fetch => applied?,
            error = holds.keep(planned.position) => return Err(error),
        };
        self.check_fits(applied, history)?;
        self.copier.close(self.group, self.replica).await?;
        self.check_fits(applied, history)?;
        self.copier.install(self.group, self.replica, &store).await
    }

    async fn download(&self, session: u64, planned: &Planned, history: u64) -> Result<(), CopyError> {
        self.progress.step("copying");
        self.progress.set(0, planned.store_bytes);
        let copy = self.copy_file();
        let path = copy.path.clone();
        let mut import = blocking(move || copy.import()).await??;
        let send = |chunk| planned.source.fetch(Request::Chunk(chunk)).boxed();
        let mut download = Download::new(session, self.copier.max_window, send);
        let began = Instant::now();
        let mut written_bytes = 0;
        while let Some(chunk) = self.next_chunk(&mut download, &planned.source, began).await? {
            self.check_history(history)?;
            self.check_room(planned, written_bytes)?;
            let disk = Arc::clone(&self.group.context().disk);
            let path = path.clone();
            let put = blocking(move || import.put(chunk).map(|()| (import, disk.file_bytes(&path))));
            (import, written_bytes) = put.await??;
            self.claim.set_written(written_bytes);
            self.progress.set(written_bytes, planned.store_bytes);
        }
        blocking(move || import.finish()).await??;
        self.progress.set(written_bytes, written_bytes);
        Ok(())
    }

    /// Repeats the request while the source is out of reach, for as long as that is cheaper than to start over.
    async fn next_chunk(
        &self,
        download: &mut Download<impl Fn(pb::CopyChunk) -> Reply>,
        source: &Source,
        copy_began: Instant,
    ) -> Result<Option<Bytes>, CopyError> {
        let node = source.node();
        let began = Instant::now();
        loop {
            self.check_needed()?;
            let cause = match download.next().await {
                Ok(chunk) => return Ok(chunk),
                Err(SourceError::Refused(cause)) => return Err(CopyError::Source { node, cause }),
                Err(SourceError::Interrupted(cause)) => cause,
            };
            let sources = Source::all(&self.group.context().peers, self.group);
            let has_other_source = sources.iter().any(|other| other.node() != node);
            if began.elapsed() >= plan::patience(began - copy_began, has_other_source) {
                return Err(CopyError::Source { node, cause });
            }
            self.progress.wait(Wait::Source);
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the index of the copy's last entry. Verifies all of the copy if it replaces a damaged store, as the disk is in
    /// doubt then.
    async fn read_back(&self) -> Result<u64, CopyError> {
        let copy = self.copy_file();
        let file_bytes = self.group.context().disk.file_bytes(&copy.path);
        let mut store = blocking(move || copy.open()).await??;
        if self.check_needed()? == Cause::Damaged {
            self.progress.step("verifying");
            self.progress.set(0, file_bytes);
            let mut cursor = ScrubCursor::default();
            while !cursor.is_done() {
                let scrub = move || (store.scrub(&mut cursor, VERIFY_STEP_BYTES), store, cursor);
                let step;
                (step, store, cursor) = blocking(scrub).await?;
                let step = step?;
                if let Some(damage) = step.damage.first() {
                    return Err(StorageError::Damaged(damage.to_string()).into());
                }
                self.progress.advance(step.bytes);
            }
        }
        let applied = blocking(move || store.applied()).await??.unwrap_or_default();
        let applied = Applied::decode(applied).map_err(|error| StorageError::Damaged(error.to_string()))?;
        Ok(applied.log_id.map_or(0, |id| id.index))
    }

    /// The replica may have moved away, or may have got the log from a new leader.
    fn check_needed(&self) -> Result<Cause, CopyError> {
        match need_of(self.group) {
            Some((replica, cause)) if replica == self.replica => Ok(cause),
            _ => Err(CopyError::NotNeeded),
        }
    }

    /// Writes and other programs use up space, too.
    fn check_room(&self, planned: &Planned, written_bytes: u64) -> Result<(), CopyError> {
        match self.copier.room() {
            Some(room) if room.free_bytes < planned.min_free_bytes => {
                let left_bytes = copy_bytes(planned.store_bytes).saturating_sub(written_bytes);
                let missing_bytes = left_bytes + planned.min_free_bytes - room.free_bytes;
                Err(CopyError::NoRoom { missing_bytes })
            }
            _ => Ok(()),
        }
    }

    /// The error for a copy that the disk has refused. If the file system still reports space, it has a quota.
    fn explain_refusal(&self, planned: &Planned) -> CopyError {
        let claims = &self.copier.claims;
        let written_bytes = claims.written_bytes(self.group.id());
        if let Err(error) = self.check_room(planned, written_bytes) {
            return error;
        }
        claims.note_quota();
        let missing_bytes = copy_bytes(planned.store_bytes).saturating_sub(written_bytes);
        CopyError::NoRoom { missing_bytes }
    }

    /// Checks that the replica can continue from a copy at this index, which was begun in this history of the cluster.
    fn check_fits(&self, applied: u64, history: u64) -> Result<(), CopyError> {
        self.check_history(history)?;
        if self.log_begin() > applied {
            return Err(CopyError::LogPurged);
        }
        Ok(())
    }

    /// A recovery plans with the replica as it is. Once it has its plan, its steps may need the vote of a follower that is behind.
    fn check_history(&self, history: u64) -> Result<(), CopyError> {
        let context = self.group.context();
        let must_wait = match self.cause {
            Cause::Behind => context.peers.is_isolated(),
            Cause::Damaged | Cause::Full => context.standing.is_idle(),
        };
        if must_wait || self.copier.state().history() != history {
            return Err(CopyError::Interrupted("the cluster is being recovered"));
        }
        Ok(())
    }

    /// Returns whether there was one.
    async fn remove_copy(&self) -> bool {
        let copy = self.copy_file();
        blocking(move || copy.files.remove(&copy.path)).await.flatten().is_ok()
    }

    fn is_voter(&self) -> bool {
        let table = self.group.context().routing.now();
        let mut voters = table.replicas(self.group.id()).iter();
        voters.any(|(replica, _)| *replica == self.replica)
    }

    fn log_begin(&self) -> u64 {
        let key = ReplicaKey {
            group: self.group.id(),
            replica: self.replica,
        };
        let purged = self.group.context().journal.state(key).last_purged;
        let planned = self
            .group
            .host
            .local()
            .map(|local| local.replica.checkpointer.log_begin());
        planned.max(purged.map(|id| id.index)).unwrap_or_default()
    }

    fn store_path(&self) -> PathBuf {
        store_file(&self.copier.manager.replica_dir(self.group.id(), self.replica))
    }

    fn copy_file(&self) -> StoreFile {
        let files = Arc::clone(&self.copier.manager.options().files);
        StoreFile::new(files, rebuild_file(&self.store_path()), CACHE_BYTES)
    }
}
