//! The file of a split's child, which is built from a replica of its parent. `features/split/gather` reads what it lacks.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::commit::{self, End};
use super::internals::containment::contain;
use super::memtable::Memtable;
use super::row_writer::RowWriter;
use super::store::OpenFile;
use super::view::FileView;
use super::{RedbOptions, StoreFiles, tables};
use crate::contract::Replication;
use crate::features::split::gather::{ChildState, Stores};
use crate::features::split::output::Output;
use crate::features::split::{Built, ChangeTracker, Ownership, Phase};
use crate::types::error::StorageError;
use crate::types::version::RulesVersion;
use crate::types::view::{Mutations, View};

/// The result of [`ChildStore::advance`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChildProgress {
    /// A round is under way.
    Copying,
    /// A round that began before the fence has ended, and has copied this many bytes of payload.
    Round(u64),
    /// The store has everything, and waits for [`ChildStore::finish`].
    Complete(Built),
    /// The parent has left the phases in which this child can be built.
    Obsolete,
}

/// The store of a split's child. It is unusable before [`ChildStore::finish`], and after an error.
pub struct ChildStore {
    file: Arc<OpenFile>,
    path: PathBuf,
    cache_bytes: usize,
    files: Arc<dyn StoreFiles>,
    split_id: u64,
    /// The parent's changes since the last round began.
    tracker: Arc<ChangeTracker>,
    is_tracking: bool,
    state: ChildState,
    round: Option<Round>,
    /// Whether the last commit was not durable.
    is_dirty: bool,
    /// Those of the parent, which say whether rows are compressed.
    rules: RulesVersion,
}

/// A round that is under way.
#[derive(Clone, Copy)]
struct Round {
    /// Whether it began behind the fence.
    is_last: bool,
    /// [`ChildStore::copied_bytes`] when it began.
    copied_before: u64,
}

impl ChildStore {
    /// Begins the child of the split with this id. An existing file at the path is removed.
    pub fn begin(options: &RedbOptions, files: Arc<dyn StoreFiles>, split_id: u64) -> Result<Self, StorageError> {
        let file = OpenFile::create(&*files, &options.path, options.cache_bytes)?;
        let transaction = commit::begin(&file.database, End::Lazy)?;
        tables::create_all(&transaction)?;
        file.commit(transaction)?;
        Ok(Self {
            file: Arc::new(file),
            path: options.path.clone(),
            cache_bytes: options.cache_bytes,
            files,
            split_id,
            tracker: Arc::default(),
            is_tracking: false,
            state: ChildState::new(split_id),
            round: None,
            is_dirty: true,
            rules: RulesVersion::FIRST,
        })
    }

    /// The bytes of payload copied so far.
    #[must_use]
    pub fn copied_bytes(&self) -> u64 {
        self.state.copied_bytes()
    }

    /// Makes a complete store durable, with `applied` as its [`crate::command::Batch::applied`].
    pub fn finish(self, applied: Bytes) -> Result<(), StorageError> {
        let mutations = Mutations {
            applied: Some(applied),
            ..Mutations::default()
        };
        write(&self.file, self.rules, mutations, End::Checkpoint)?;
        drop(self.file);
        Ok(self.files.sync(&self.path)?)
    }

    /// Does a bounded step of building the child of the parent's split. If `parent` is another store than before, as after a
    /// snapshot, its changes are unknown, and the child begins anew.
    pub fn advance(&mut self, parent: &dyn Replication) -> Result<ChildProgress, StorageError> {
        if self.is_tracking && !parent.track_changes(&self.tracker)? {
            self.begin_anew()?;
        }
        if !self.is_tracking {
            parent.track_changes(&self.tracker)?;
            self.is_tracking = true;
        }
        self.rules = parent.rules()?;
        let round = *self.round.get_or_insert_with(|| {
            // In this order, the last round gets all changes before the fence.
            let ownership = parent.ownership();
            self.state.begin_round(self.tracker.take());
            Round {
                is_last: ownership.last_split == self.split_id && ownership.phase() == Some(Phase::Fenced),
                copied_before: self.state.copied_bytes(),
            }
        });
        let mut progress = Ok(ChildProgress::Obsolete);
        parent.show_between_batches(&mut |view, ownership| {
            progress = contain(|| self.step(round, view, ownership)).flatten();
            // The parent records the damage in an error, which must not be that of the child's file.
            match &progress {
                Err(error) if self.file.control.damage().is_none() => Err(error.clone()),
                _ => Ok(()),
            }
        })?;
        progress
    }

    fn begin_anew(&mut self) -> Result<(), StorageError> {
        self.file.control.abandon();
        let options = RedbOptions {
            path: self.path.clone(),
            cache_bytes: self.cache_bytes,
            waits_for_space: false,
        };
        *self = Self::begin(&options, Arc::clone(&self.files), self.split_id)?;
        Ok(())
    }

    /// `ownership` must be that of the view `parent`.
    fn step(&mut self, round: Round, parent: &dyn View, ownership: &Ownership) -> Result<ChildProgress, StorageError> {
        if ownership.last_split != self.split_id {
            return Ok(ChildProgress::Obsolete);
        }
        let Some(split) = ownership.split.as_ref().filter(|split| split.phase() <= Phase::Fenced) else {
            return Ok(ChildProgress::Obsolete);
        };
        let child = FileView::begin(&self.file)?;
        let stores = Stores { parent, child: &child };
        let mut write_lazily = |mutations| {
            self.is_dirty = true;
            write(&self.file, self.rules, mutations, End::Lazy)
        };
        let mut output = Output::new(&mut write_lazily);
        let progress = if self.state.step(stores, split, &mut output)? {
            ChildProgress::Copying
        } else if round.is_last {
            ChildProgress::Complete(self.state.finish(parent, split, &mut output)?)
        } else {
            self.round = None;
            ChildProgress::Round(self.state.copied_bytes() - round.copied_before)
        };
        // The view would keep redb from reusing pages.
        drop(child);
        output.finish()?;
        // Syncing before the fence keeps the pause of writes short.
        if self.round.is_none() && self.is_dirty && split.phase() < Phase::Fenced {
            write(&self.file, self.rules, Mutations::default(), End::Durable)?;
            self.is_dirty = false;
        }
        Ok(progress)
    }
}

fn write(file: &OpenFile, rules: RulesVersion, mut mutations: Mutations, end: End) -> Result<(), StorageError> {
    let transaction = commit::begin(&file.database, end)?;
    // A memtable would copy and pack the rows once more, and write them out of order.
    let mut writer = RowWriter::open(&transaction, rules)?;
    for (id, rows) in std::mem::take(&mut mutations.rows) {
        writer.insert(id, &rows)?;
    }
    drop(writer);
    let mut memtable = Memtable::default();
    memtable.merge(mutations);
    commit::write(&transaction, &memtable, rules)?;
    file.commit(transaction)
}
