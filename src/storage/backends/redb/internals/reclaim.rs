//! Returns free pages to the file system by punching holes into the file. That needs no copy, and so neither space nor a
//! pause for writers.
//!
//! A pass marks the pages that are free at a checkpoint. Each write unmarks its pages, and those still marked after
//! [`GRACE`] become holes. So a store under steady load keeps the pages that it reuses.
//!
//! A marked page is in no durable commit and no reader's snapshot: redb could overwrite it at any time. So it does not
//! matter whether a hole survives a crash.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::allocator::Allocator;
use super::page_format::PAGE_BYTES;
use super::page_set::PageSet;
use crate::backends::redb::commit::{self, End};
use crate::backends::redb::space::Headroom;
use crate::backends::redb::store::{File, OpenFile, Store};
use crate::backends::redb::{fault, latched};
use crate::types::disk_usage::{DiskPressure, DiskUsage, Reclaimed};
use crate::types::error::StorageError;

/// How long a free page must stay unused before it is returned.
pub(in crate::backends::redb) const GRACE: Duration = Duration::from_secs(60);

/// How often a store is measured.
pub(in crate::backends::redb) const MEASURE_INTERVAL: Duration = Duration::from_secs(10);

/// A pass must gain this many bytes and, unless the disk is nearly full, the live bytes divided by [`MIN_GAIN_DIVISOR`].
const MIN_GAIN_BYTES: u64 = 1 << 20;
const MIN_GAIN_DIVISOR: u64 = 8;

/// Bounds of a step. Writes to the file wait while a hole is punched.
const PAGES_PER_HOLE: u64 = 1024;
const HOLES_PER_STEP: usize = 16;

/// Smaller holes would bloat the file system's metadata for little gain. Only a nearly full disk gets them.
const MIN_PAGES_PER_HOLE: u64 = 8;

/// The largest store that is copied only to shorten its file. A writer that returns meanwhile may wait for the copy.
const MAX_REWRITTEN_BYTES: u64 = 128 << 20;

/// The progress of reclaiming in one file.
#[derive(Debug, Default)]
pub(super) struct ReclaimProgress {
    measured_at: Option<Instant>,
    /// When the current pass began, if there is one.
    marked_at: Option<Instant>,
    /// The bytes written to the file until the last pass began, and the pressure then.
    last_pass: Option<(u64, DiskPressure)>,
    /// [`File::checkpoints`] at the last measurement.
    checkpoints: u64,
}

impl Store {
    /// See [`crate::contract::Space::reclaim`].
    pub(in crate::backends::redb) fn reclaim(
        &self,
        now: Instant,
        pressure: DiskPressure,
    ) -> Result<Reclaimed, StorageError> {
        let open = self.open();
        // Pages that are free by now may belong to the last commit on the disk.
        if open.control.has_deferred() {
            return Ok(Reclaimed::Done);
        }
        let mut progress = open.control.progress.lock().map_err(|_| StorageError::panicked())?;
        let has_elapsed = |since: Instant, wait| pressure == DiskPressure::High || now.duration_since(since) >= wait;
        if progress.marked_at.is_some_and(|at| has_elapsed(at, GRACE)) {
            return self.punch_holes(&open, &mut progress, pressure);
        }
        if progress
            .measured_at
            .is_some_and(|at| !has_elapsed(at, MEASURE_INTERVAL))
        {
            return Ok(Reclaimed::Done);
        }
        let mut file = self.lock_file()?;
        // A copy may have replaced the file meanwhile.
        if !Arc::ptr_eq(&open, &self.open()) {
            return Ok(Reclaimed::Done);
        }
        progress.measured_at = Some(now);
        // A durable commit would include a dirty one, which only the owner's checkpoint may make durable.
        let may_commit = !file.is_dirty && self.space()?.headroom() != Headroom::None;
        // While writes go on, the owner's checkpoints may be rarer than measurements.
        let is_idle = progress.checkpoints == file.checkpoints && self.memtable_bytes() == 0;
        progress.checkpoints = file.checkpoints;
        let has_pending_frees = measure(&open)?.is_none_or(|allocator| allocator.has_pending_frees);
        let may_checkpoint = may_commit && (is_idle || pressure == DiskPressure::High);
        let checkpoint_frees_pages = file.is_maintained || has_pending_frees;
        if may_checkpoint && checkpoint_frees_pages {
            // One commit makes removals durable, and the next one records their pages as free.
            checkpoint(&open, &mut file)?;
            checkpoint(&open, &mut file)?;
            measure(&open)?;
        }
        let may_begin_pass =
            progress.marked_at.is_none() && progress.last_pass != Some((open.control.written_bytes(), pressure));
        let usage = open.control.usage().unwrap_or_default();
        if !(may_commit && may_begin_pass && is_worth_a_pass(usage, pressure)) {
            return Ok(Reclaimed::Done);
        }
        mark(&open, &mut file)?;
        progress.marked_at = Some(now);
        progress.last_pass = Some((open.control.written_bytes(), pressure));
        Ok(Reclaimed::More)
    }

    fn punch_holes(
        &self,
        open: &OpenFile,
        progress: &mut ReclaimProgress,
        pressure: DiskPressure,
    ) -> Result<Reclaimed, StorageError> {
        let min_pages = match pressure {
            DiskPressure::Low => MIN_PAGES_PER_HOLE,
            DiskPressure::High => 1,
        };
        for _ in 0..HOLES_PER_STEP {
            match open.control.punch_hole(min_pages, PAGES_PER_HOLE) {
                Ok(Some(_)) => self.forget_reusable(),
                Ok(None) => return end_pass(open, progress),
                // Nothing depends on a hole, and not every file system supports holes.
                Err(error) => {
                    tracing::debug!(%error, "a store cannot punch holes into its file");
                    return end_pass(open, progress);
                }
            }
        }
        Ok(Reclaimed::More)
    }
}

fn end_pass(open: &OpenFile, progress: &mut ReclaimProgress) -> Result<Reclaimed, StorageError> {
    let control = &open.control;
    *control.marked() = PageSet::default();
    progress.marked_at = None;
    let live_bytes = control.usage().unwrap_or_default().live_bytes;
    control.set_live_bytes(live_bytes)?;
    // redb doubles a file to grow it, so a copy stays well below this length.
    let is_long = control.file_bytes() > 3 * live_bytes + 8 * MIN_GAIN_BYTES;
    let is_idle = progress.last_pass == Some((control.written_bytes(), DiskPressure::Low));
    if is_idle && is_long && live_bytes <= MAX_REWRITTEN_BYTES {
        Ok(Reclaimed::WorthRewriting)
    } else {
        Ok(Reclaimed::Done)
    }
}

fn is_worth_a_pass(usage: DiskUsage, pressure: DiskPressure) -> bool {
    usage.reusable_bytes >= MIN_GAIN_BYTES
        && (pressure == DiskPressure::High || usage.reusable_bytes >= usage.live_bytes / MIN_GAIN_DIVISOR)
}

/// Updates the file's usage. Needs the file lock.
fn measure(open: &OpenFile) -> Result<Option<Allocator>, StorageError> {
    let allocator = Allocator::read(open.control.file()?, &mut |_| {})?;
    if let Some(allocator) = &allocator {
        open.control.set_live_bytes(allocator.allocated_bytes)?;
    }
    Ok(allocator)
}

/// Marks the free pages.
fn mark(open: &OpenFile, file: &mut File) -> Result<(), StorageError> {
    // redb allocates pages again right after it has saved their state. So writes must unmark from before the commit.
    open.control.marked().insert(0..open.control.file_bytes() / PAGE_BYTES);
    checkpoint(open, file)?;
    let mut free = PageSet::default();
    if Allocator::read(open.control.file()?, &mut |pages| free.insert(pages))?.is_none() {
        free = PageSet::default();
    }
    open.control.marked().intersect(&free);
    Ok(())
}

/// Commits no change, which saves the allocator's state.
fn checkpoint(open: &OpenFile, file: &mut File) -> Result<(), StorageError> {
    let transaction = commit::begin(&open.database, End::Checkpoint)?;
    transaction.commit().map_err(fault).map_err(latched)?;
    file.is_maintained = false;
    Ok(())
}
