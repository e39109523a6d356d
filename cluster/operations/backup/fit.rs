//! Exports a surviving replica so that it owns exactly one group's slots, as a restore demands.
//!
//! The groups may have stopped at different steps of a split. A replica that has streams of other groups drops them as in a
//! split, but in a temporary copy. Slots whose streams are lost only have to be recorded as its own.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use bytes::Bytes;
use tempfile::TempDir;
use thiserror::Error;
use weir_storage::contract::{Export, ProducerTable, Storage};
use weir_storage::features::split::{Built, Phase, Plan, SlotSet, Step};
use weir_storage::features::tier::Object;
use weir_storage::{ChildProgress, ForkOf, RealFiles, StorageError};

use super::restore::{CACHE_BYTES, apply_step, end_split};
use super::slots::is_handing_over;
use super::stream::{CHUNK_BYTES, Origin};
use super::survivors::{SourceReplica, SurvivorSource};
use crate::base::disk::StoreFile;
use crate::operations::split::PER_COMMAND;
use crate::replication::replicas::{ReplicaManager, built_file};

/// How the names of temporary directories begin. They are beside those of the replicas.
const SCRATCH_PREFIX: &str = "backup.";

/// The cursor of the chunk with the ownership. No table has this number.
const OWNERSHIP_CURSOR: &[u8] = &[0xff];

/// Why a survivor cannot be exported.
#[derive(Debug, Error)]
pub(crate) enum FitError {
    #[error("this node does not have the replica that was selected for the backup")]
    NoReplica,
    #[error("only storage 'redb' can be copied while the node runs")]
    Backend,
    #[error("its replica has missed a split, and the node lacks {0} free bytes for a temporary copy")]
    NoSpace(u64),
    #[error("its replica has missed a split, which only `weir cluster recover` can repeat")]
    Unsplittable,
    #[error("it was split after the backup had begun. Repeat the backup")]
    SplitMeanwhile,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Makes the export for one group's file.
pub(crate) struct Fitter {
    pub(crate) manager: Arc<ReplicaManager>,
    pub(crate) group: u64,
    pub(crate) source: SurvivorSource,
}

/// The result of [`Fitter::export`].
pub(crate) struct Fitted {
    pub(crate) export: Box<dyn Export>,
    pub(crate) origin: Origin,
    /// The export includes the entries up to this index, if it is that of an open replica.
    pub(crate) applied: Option<u64>,
}

impl Fitter {
    /// Blocks, and changes no replica.
    pub(crate) fn export(&self) -> Result<Fitted, FitError> {
        let Some(replica) = self.source.replica else {
            return self.export_empty();
        };
        let hosted = self.manager.group(replica.group).and_then(|group| group.host.hosted());
        let Some(local) = hosted.filter(|local| local.replica.id() == replica.id) else {
            return self.export_built(replica);
        };
        let applied = Some(local.replica.observer.view().applied.map_or(0, |id| id.index));
        let store = local.machine.store();
        let ownership = store.ownership();
        let has_other_slots = self.source.other_slots.0.overlaps(&ownership.foreign.complement());
        if !has_other_slots && !is_handing_over(&ownership) {
            let fitted = self.export_as_owner(Arc::clone(&store), applied)?;
            // A group with a majority may have gone on with a split.
            if store.ownership() == ownership {
                return Ok(fitted);
            }
        }
        let original = store.replica().ok_or(FitError::Backend)?;
        let scratch = self.scratch(original.copy_bytes()?)?;
        import(&*original.export()?, &scratch.store())?;
        self.export_copy(&scratch, applied)
    }

    fn export_empty(&self) -> Result<Fitted, FitError> {
        let scratch = self.scratch(0)?;
        let store = scratch.store().open()?;
        self.export_as_owner(store, None)
    }

    /// Exports the store that a split has built, and that was never opened. Opening it in place would change it.
    fn export_built(&self, replica: SourceReplica) -> Result<Fitted, FitError> {
        let built = built_file(&self.manager.replica_dir(replica.group, replica.id));
        if !built.try_exists()? {
            return Err(FitError::NoReplica);
        }
        let scratch = self.scratch(built.metadata()?.len())?;
        fs::copy(built, scratch.store().path)?;
        self.export_copy(&scratch, None)
    }

    fn export_copy(&self, scratch: &Scratch, applied: Option<u64>) -> Result<Fitted, FitError> {
        let store = scratch.store().open()?;
        drop_slots(&*store, &self.source.other_slots.0, scratch)?;
        self.export_as_owner(store, applied)
    }

    /// Exports a store that has no streams of other groups.
    fn export_as_owner(&self, store: Arc<dyn Storage>, applied: Option<u64>) -> Result<Fitted, FitError> {
        let mut ownership = Arc::unwrap_or_clone(store.ownership());
        if self.source.slots.0.overlaps(&ownership.foreign) && !self.source.lacks_streams {
            return Err(FitError::SplitMeanwhile);
        }
        // A restore derives unrecorded slots from the number of groups without a parent, which an empty file would change.
        let foreign = self.source.slots.0.complement();
        let is_implied = self.source.is_initial_table && ownership.foreign.is_empty();
        let mut last_chunk = Bytes::new();
        if !is_implied && ownership.foreign != foreign {
            ownership.foreign = foreign;
            last_chunk = ownership.to_chunk();
        }
        let folder = self.source.replica.map_or(self.group, |replica| replica.group);
        let origin = Origin {
            folder,
            group: None,
            extents: Vec::new(),
            disk: Arc::clone(&self.manager.context().disk),
            work: Arc::clone(&self.manager.context().work),
            export_bytes: self.manager.group(folder).map_or(0, |group| group.host.store_bytes()),
        };
        let export = FittedExport {
            export: store.replica().ok_or(FitError::Backend)?.export()?,
            last_chunk,
            _store: store,
        };
        Ok(Fitted {
            export: Box::new(export),
            origin,
            applied,
        })
    }

    /// A directory for a store of this size, and for the child that is split from it.
    fn scratch(&self, store_bytes: u64) -> Result<Scratch, FitError> {
        let bytes = store_bytes.saturating_mul(2);
        if bytes > 0 && !self.manager.context().disk.has_room_for(bytes) {
            return Err(FitError::NoSpace(bytes));
        }
        let dir = TempDir::with_prefix_in(SCRATCH_PREFIX, &self.manager.options().dir)?;
        Ok(Scratch(dir))
    }
}

/// A temporary directory. An export keeps its store's file open, and so outlives it.
struct Scratch(TempDir);

impl Scratch {
    fn store(&self) -> StoreFile {
        self.file("store")
    }

    fn file(&self, name: &str) -> StoreFile {
        StoreFile::new(Arc::new(RealFiles), self.0.path().join(name), CACHE_BYTES)
    }
}

/// Removes the temporary directories that a crash has left beside those of the replicas.
pub(crate) fn remove_scratch(groups_dir: &Path) {
    for entry in fs::read_dir(groups_dir).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(SCRATCH_PREFIX)
            && let Err(error) = fs::remove_dir_all(entry.path())
        {
            tracing::warn!(path = %entry.path().display(), %error, "removing a backup's temporary files failed");
        }
    }
}

fn import(export: &dyn Export, file: &StoreFile) -> Result<(), StorageError> {
    let mut import = file.import()?;
    let mut cursor = Some(Bytes::new());
    while let Some(current) = cursor {
        let chunk;
        (chunk, cursor) = export.piece(&current, CHUNK_BYTES)?;
        import.put(chunk)?;
    }
    import.finish()
}

/// Ends a store's split, and splits off what it then has of `slots`. Forks across the new border become references, with the
/// same ids as in any other split of these streams.
fn drop_slots(store: &dyn Storage, slots: &SlotSet, scratch: &Scratch) -> Result<(), FitError> {
    let ownership = end_split(store)?;
    let owned = ownership.foreign.complement();
    let leaving = SlotSet::of(|slot| owned.contains(slot) && slots.contains(slot));
    if leaving.is_empty() {
        return Ok(());
    }
    let id = ownership.last_split + 1;
    // Only the child would record the ids of the groups, and it is not kept.
    apply_step(store, id, Step::Prepare(Plan::new((0, 0), owned, leaving)))?;
    while store.ownership().phase() == Some(Phase::Converting) {
        apply_step(store, id, Step::Continue(PER_COMMAND))?;
    }
    apply_step(store, id, Step::Fence(()))?;
    let built = count_leaving(store, id, scratch)?;
    apply_step(store, id, Step::Built(built))?;
    apply_step(store, id, Step::Drop(0))?;
    end_split(store)?;
    Ok(())
}

/// What the leaving streams count against quotas, which only a build of the child computes.
fn count_leaving(store: &dyn Storage, split_id: u64, scratch: &Scratch) -> Result<Built, FitError> {
    let parent = store.replica().ok_or(FitError::Backend)?;
    let mut child = scratch.file("child").begin_child(split_id)?;
    loop {
        match child.advance(parent)? {
            ChildProgress::Copying => {}
            ChildProgress::Complete(built) => return Ok(built),
            // The store has refused to begin the split.
            _ => return Err(FitError::Unsplittable),
        }
    }
}

/// An export with one more chunk, which may be empty.
struct FittedExport {
    export: Box<dyn Export>,
    last_chunk: Bytes,
    /// A temporary store must stay open while it is read.
    _store: Arc<dyn Storage>,
}

impl Export for FittedExport {
    fn piece(&self, cursor: &Bytes, max_bytes: usize) -> Result<(Bytes, Option<Bytes>), StorageError> {
        if *cursor == OWNERSHIP_CURSOR {
            return Ok((self.last_chunk.clone(), None));
        }
        let (chunk, next) = self.export.piece(cursor, max_bytes)?;
        Ok((chunk, next.or(Some(Bytes::from_static(OWNERSHIP_CURSOR)))))
    }

    fn is_stale(&self) -> bool {
        self.export.is_stale()
    }

    fn digest(&self) -> Result<u128, StorageError> {
        self.export.digest()
    }

    fn producers(&self) -> Result<ProducerTable, StorageError> {
        self.export.producers()
    }

    fn objects(&self) -> Result<Vec<Object>, StorageError> {
        self.export.objects()
    }

    fn forks(&self) -> Result<Vec<ForkOf>, StorageError> {
        self.export.forks()
    }
}
