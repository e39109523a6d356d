//! Housekeeping in bounded steps: removes deleted and trimmed payload, compresses old rows, and joins small rows into large ones.
//!
//! redb reads a row's page to remove the row, so a step is bounded by what it reads. A step that meets a damaged page is rolled
//! back, and later steps leave out the job that met it.

use std::collections::BTreeSet;

use ::redb::{ReadTransaction, ReadableTable as _, Table, WriteTransaction};

use super::commit::{self, End};
use super::freed::{self, Freed};
use super::internals::backend::read_cost;
use super::internals::containment::contain;
use super::row_writer::RowWriter;
use super::space::Headroom;
use super::store::{File, OpenFile};
use super::tables::{FREED, GARBAGE, PRODUCERS, UNCOMPRESSED, decode_row, is_compressed_row, row_key};
use super::{fault, uncompressed};
use crate::types::error::StorageError;
use crate::types::limits::{COMPRESSED_ROW_BYTES, SMALL_ROW_BYTES};
use crate::types::row::Packer;
use crate::types::version::RulesVersion;

/// How many rows or producers one step removes.
const REMOVED_PER_STEP: usize = 1000;

/// About how much one step reads, as [`read_cost`] counts it.
const READ_BYTES_PER_STEP: u64 = 4 << 20;

/// How many streams one step compacts.
const COMPACTED_STREAMS_PER_STEP: usize = 16;

/// How many rows of a stream are compacted at once. Small rows before them stay small.
const COMPACTED_ROWS: usize = 4096;

/// About how many bytes one step compacts.
pub(super) const COMPACTED_BYTES: usize = 16 << 20;

/// Work that the file records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Job {
    /// The rows and producers of a removed stream.
    Stream { id: u64 },
    /// The rows of a freed range.
    Range { id: u64, start: u64, end: u64 },
    /// The rows from this key on, which may date from before compression.
    Uncompressed { from: [u8; 16] },
}

/// What a step may still do.
pub(super) struct Budget {
    removals: usize,
    /// The thread's [`read_cost`] at which the step ends.
    max_read_cost: u64,
    /// The bytes of the rows that were removed.
    freed_bytes: u64,
}

impl Budget {
    fn new(headroom: Headroom) -> Self {
        // On a nearly full disk, only one step runs between two checkpoints, and space matters more than its length.
        let max_read_cost = match headroom {
            Headroom::Plenty => read_cost() + READ_BYTES_PER_STEP,
            Headroom::Little | Headroom::None => u64::MAX,
        };
        Self {
            removals: REMOVED_PER_STEP,
            max_read_cost,
            freed_bytes: 0,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.removals == 0 || read_cost() >= self.max_read_cost
    }

    pub(super) fn count(&mut self, removals: usize, freed_bytes: u64) {
        self.removals = self.removals.saturating_sub(removals);
        self.freed_bytes += freed_bytes;
    }
}

/// Runs one step. Its commit is mostly not durable, and need not be, as nothing acknowledged depends on it.
///
/// Returns whether there is more to do, and how many bytes it removed.
pub(super) fn maintain(open: &OpenFile, file: &mut File, headroom: Headroom) -> Result<(bool, u64), StorageError> {
    // redb can reuse freed pages only after the next durable commit.
    let end = match headroom {
        Headroom::Plenty => End::Lazy,
        // A durable commit would include the dirty one, which only a checkpoint may make durable.
        Headroom::Little if !file.is_dirty => End::Durable,
        Headroom::Little | Headroom::None => return Ok((false, 0)),
    };
    if file.mirror.strong_count() > 0 {
        return Ok((false, 0));
    }
    let compacts = headroom == Headroom::Plenty && !file.candidates.is_empty();
    // Compression writes new rows before the old ones' space is free.
    let compresses = headroom == Headroom::Plenty;
    let jobs = contain(|| next_jobs(&open.begin_read()?, compresses, &file.damaged_jobs)).flatten()?;
    if jobs.is_empty() && !compacts {
        return Ok((false, 0));
    }
    let transaction = commit::begin(&open.database, end)?;
    let mut budget = Budget::new(headroom);
    for job in jobs {
        if budget.is_spent() {
            break;
        }
        match run(&transaction, file.rules, job, &mut budget) {
            Err(error) if open.control.survives(&error) => {
                open.control.record_error(&error);
                file.damaged_jobs.insert(job);
                return Ok((true, 0));
            }
            result => result?,
        }
    }
    let mut compacted_bytes = 0;
    for _ in 0..COMPACTED_STREAMS_PER_STEP {
        if !compacts || budget.is_spent() || compacted_bytes >= COMPACTED_BYTES / 2 {
            break;
        }
        let Some(id) = file.candidates.take() else {
            break;
        };
        let mut rows = RowWriter::open(&transaction, file.rules)?;
        compacted_bytes += contain(|| compact(&mut rows, id)).flatten()?;
    }
    let has_more_work = budget.is_spent() || !file.candidates.is_empty();
    open.commit(transaction)?;
    file.is_maintained = true;
    // redb can reuse freed pages only after the next durable commit, which this function may not be allowed to make. So
    // with little headroom, only one step runs until then.
    let more = headroom == Headroom::Plenty && has_more_work;
    Ok((more, budget.freed_bytes))
}

/// Whether the file has rows of removed streams, or of freed ranges.
pub(super) fn has_dead_rows(open: &OpenFile) -> Result<bool, StorageError> {
    Ok(!next_jobs(&open.begin_read()?, false, &BTreeSet::new())?.is_empty())
}

/// As many jobs as one step can finish, without the `damaged` ones.
fn next_jobs(
    transaction: &ReadTransaction,
    compresses: bool,
    damaged: &BTreeSet<Job>,
) -> Result<Vec<Job>, StorageError> {
    let garbage = transaction.open_table(GARBAGE).map_err(fault)?;
    let streams = garbage.iter().map_err(fault)?.map(|entry| {
        let id = entry.map_err(fault)?.0.value();
        Ok(Job::Stream { id })
    });
    let freed = Freed::open(transaction)?;
    let jobs = streams.chain(freed.jobs()?);
    let first_uncompressed = if compresses {
        uncompressed::first(transaction)?
    } else {
        None
    };
    let jobs = jobs.chain(first_uncompressed.map(|from| Ok(Job::Uncompressed { from })));
    let jobs = jobs.filter(|job| !job.as_ref().is_ok_and(|job| damaged.contains(job)));
    jobs.take(REMOVED_PER_STEP).collect()
}

/// Works on a job until it is done or the budget is spent. After an error, the transaction must be dropped.
fn run(transaction: &WriteTransaction, rules: RulesVersion, job: Job, budget: &mut Budget) -> Result<(), StorageError> {
    let mut rows = RowWriter::open(transaction, rules)?;
    match job {
        Job::Stream { id } => {
            let mut producers = transaction.open_table(PRODUCERS).map_err(fault)?;
            let mut garbage = transaction.open_table(GARBAGE).map_err(fault)?;
            contain(|| {
                if remove_rows(&mut rows.table, id, budget)? && remove_producers(&mut producers, id, budget)? {
                    garbage.remove(id).map_err(fault)?;
                    // A stream that had nothing left counts as well, so that a step stays bounded.
                    budget.count(1, 0);
                }
                Ok(())
            })?
        }
        Job::Range { id, start, end } => {
            let mut freed = transaction.open_table(FREED).map_err(fault)?;
            contain(|| {
                if freed::collect(&mut rows, id, start..end, budget)? {
                    freed.remove((id, end)).map_err(fault)?;
                }
                Ok(())
            })?
        }
        Job::Uncompressed { from } => {
            let mut first = transaction.open_table(UNCOMPRESSED).map_err(fault)?;
            contain(|| {
                match uncompressed::compress(&mut rows, from, budget)? {
                    Some(next) => first.insert((), &next).map_err(fault)?,
                    None => first.remove(()).map_err(fault)?,
                };
                Ok(())
            })?
        }
    }
}

/// Returns whether the stream has no rows left.
fn remove_rows(rows: &mut Table<'_, &[u8; 16], &[u8]>, id: u64, budget: &mut Budget) -> Result<bool, StorageError> {
    let first = row_key(id, 0);
    let last = row_key(id, u64::MAX);
    while !budget.is_spent() {
        let next = rows.range::<&[u8; 16]>(&first..=&last).map_err(fault)?.next();
        let Some(key) = next.transpose().map_err(fault)?.map(|(key, _)| *key.value()) else {
            return Ok(true);
        };
        budget.count(1, freed::remove(rows, &key)?);
    }
    Ok(false)
}

/// Returns whether the stream has no producers left.
fn remove_producers(
    producers: &mut Table<'_, (u64, &str), (u64, u64)>,
    id: u64,
    budget: &mut Budget,
) -> Result<bool, StorageError> {
    while !budget.is_spent() {
        let next = producers
            .range((id, "")..(id.saturating_add(1), ""))
            .map_err(fault)?
            .next();
        let Some(name) = next
            .transpose()
            .map_err(fault)?
            .map(|(key, _)| key.value().1.to_owned())
        else {
            return Ok(true);
        };
        producers.remove((id, name.as_str())).map_err(fault)?;
        budget.count(1, 0);
    }
    Ok(false)
}

/// Joins the small rows at the end of a stream, up to half of a step's bytes. Returns their plain size.
fn compact(rows: &mut RowWriter<'_>, id: u64) -> Result<usize, StorageError> {
    let first = row_key(id, 0);
    let last = row_key(id, u64::MAX);
    let mut small = Vec::new();
    let mut bytes = 0;
    let newest = rows.table.range::<&[u8; 16]>(&first..=&last).map_err(fault)?.rev();
    for entry in newest.take(COMPACTED_ROWS) {
        let (key, value) = entry.map_err(fault)?;
        if value.value().len() >= SMALL_ROW_BYTES || bytes >= COMPACTED_BYTES / 2 {
            break;
        }
        let row = decode_row(key.value(), value.value())?;
        if is_compressed_row(value.value()) && row.payload.len() >= COMPRESSED_ROW_BYTES / 2 {
            break;
        }
        let row = row.to_row();
        bytes += row.memory_bytes() as usize;
        small.push(row);
    }
    let mut packer = Packer::default();
    for row in small.iter().rev() {
        packer.add(row.start, row.continues, row.lengths.iter(), &row.payload);
    }
    let packed = packer.finish();
    if packed.len() >= small.len() {
        return Ok(bytes);
    }
    for row in &small {
        rows.table.remove(&row_key(id, row.start)).map_err(fault)?;
    }
    rows.insert(id, &packed)?;
    Ok(bytes)
}
