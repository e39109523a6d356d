//! Writes a memtable to the file as one transaction.

use std::ops::Bound;

use ::redb::{Database, Durability, WriteTransaction};
use weir_protocol::Feature;

use super::memtable::Memtable;
use super::row_writer::RowWriter;
use super::store::OpenFile;
use super::tables::{
    APPLIED_KEY, ENTRIES, EXPIRY, FORKS, FORMAT_KEY, GARBAGE, META, NEXT_ID_KEY, OUTBOX, OWNERSHIP_KEY, PRODUCERS,
    STREAMS, encode_entry, encode_format, encode_record, encode_reference,
};
use super::{fault, freed, uncompressed};
use crate::types::error::StorageError;
use crate::types::row::{Packer, Row};
use crate::types::version::RulesVersion;

/// So many bytes of rows are reordered at a time: enough for many pages, and less than a full row.
const REORDERED_BYTES: usize = 120 << 10;

/// How durable a commit is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// Durable with the next durable commit.
    Lazy,
    /// Durable on return.
    Durable,
    /// Durable on return, and the file opens quickly after a crash.
    Checkpoint,
}

pub(super) fn begin(database: &Database, end: End) -> Result<WriteTransaction, StorageError> {
    let mut transaction = database.begin_write().map_err(fault)?;
    let durability = match end {
        End::Lazy => Durability::None,
        End::Durable | End::Checkpoint => Durability::Immediate,
    };
    transaction.set_durability(durability).map_err(fault)?;
    // After a failed sync, the page cache holds pages that are not on the disk. With one phase, the header would already
    // point to them, and they would pass recovery's checksums until they are evicted.
    transaction.set_two_phase_commit(end != End::Lazy);
    transaction.set_quick_repair(end == End::Checkpoint);
    Ok(transaction)
}

/// `rules` are those of the file before the commit.
pub(super) fn commit(file: &OpenFile, memtable: &Memtable, rules: RulesVersion, end: End) -> Result<(), StorageError> {
    let transaction = begin(&file.database, end)?;
    let new_rules = memtable.rules.unwrap_or(rules);
    if new_rules.has(Feature::CompressedRows) && !rules.has(Feature::CompressedRows) {
        uncompressed::begin(&transaction)?;
    }
    write(&transaction, memtable, new_rules)?;
    file.commit(transaction)
}

pub(super) fn write(
    transaction: &WriteTransaction,
    memtable: &Memtable,
    rules: RulesVersion,
) -> Result<(), StorageError> {
    if !memtable.streams.is_empty() {
        let mut streams = transaction.open_table(STREAMS).map_err(fault)?;
        let records = Vec::from_iter(memtable.streams.sorted_from(Bound::Unbounded));
        for (name, record) in page_filling(records.iter()) {
            let name = name.as_str();
            match record {
                Some(record) => streams
                    .insert(name, encode_record(name, record).as_slice())
                    .map_err(fault)?,
                None => streams.remove(name).map_err(fault)?,
            };
        }
    }
    if !memtable.rows.is_empty() {
        write_rows(RowWriter::open(transaction, rules)?, memtable)?;
    }
    if !memtable.producers.is_empty() {
        let mut producers = transaction.open_table(PRODUCERS).map_err(fault)?;
        for (id, states) in &memtable.producers {
            for (producer, state) in states {
                let key = (*id, &**producer);
                match state {
                    Some(state) => producers.insert(key, (state.epoch, state.last_seq)).map_err(fault)?,
                    None => producers.remove(key).map_err(fault)?,
                };
            }
        }
    }
    if !memtable.forks.is_empty() {
        let mut table = transaction.open_table(FORKS).map_err(fault)?;
        for (id, forks) in &memtable.forks {
            for (fork, is_fork) in forks {
                let text = fork.text();
                let key = (*id, text.as_str());
                if *is_fork {
                    table.insert(key, ()).map_err(fault)?;
                } else {
                    table.remove(key).map_err(fault)?;
                }
            }
        }
    }
    if !memtable.outbox.is_empty() {
        let mut outbox = transaction.open_table(OUTBOX).map_err(fault)?;
        for (fork_id, reference) in &memtable.outbox {
            match reference {
                Some(reference) => outbox
                    .insert(fork_id, encode_reference(reference).as_slice())
                    .map_err(fault)?,
                None => outbox.remove(fork_id).map_err(fault)?,
            };
        }
    }
    if !memtable.freed.is_empty() || !memtable.recalled.is_empty() {
        freed::write(transaction, memtable, rules)?;
    }
    write_index(transaction, memtable)
}

fn write_rows(mut writer: RowWriter<'_>, memtable: &Memtable) -> Result<(), StorageError> {
    let mut waiting = Vec::new();
    let mut waiting_bytes = 0;
    let mut write = |id, rows: Vec<Row>| {
        for row in rows {
            let stored = writer.encode(id, &row);
            waiting_bytes += stored.iter().map(|(_, value)| value.len()).sum::<usize>();
            waiting.extend(stored);
            if waiting_bytes >= REORDERED_BYTES {
                writer.insert_stored(page_filling(waiting.iter()))?;
                waiting.clear();
                waiting_bytes = 0;
            }
        }
        Ok::<_, StorageError>(())
    };
    let mut packer = Packer::default();
    for (id, rows) in &memtable.rows {
        for row in rows.values() {
            packer.add(row.start, row.continues, row.lengths.iter(), &row.payload);
            // Packing copies the payload. Writing each row at once keeps that copy small, and in the CPU's cache.
            write(*id, packer.take_full())?;
        }
        write(*id, packer.finish())?;
    }
    writer.insert_stored(page_filling(waiting.iter())).map(drop)
}

/// Reorders sorted items so that they fill redb's pages better: three of five first, then the others between them. redb
/// splits an overflowing page in halves, so ascending keys leave every page half full. Here the second round fills the
/// gaps: the files of a hundred thousand new streams become 14 % smaller.
pub(super) fn page_filling<T>(sorted: impl Iterator<Item = T> + Clone) -> impl Iterator<Item = T> {
    let part = |is_first: bool| {
        let numbered = sorted.clone().enumerate();
        numbered.filter(move |(number, _)| (number % 5 % 2 == 0) == is_first)
    };
    part(true).chain(part(false)).map(|(_, item)| item)
}

/// Writes the expiry index, the garbage list and the metadata.
fn write_index(transaction: &WriteTransaction, memtable: &Memtable) -> Result<(), StorageError> {
    if !memtable.deadlines.is_empty() {
        let mut expiry = transaction.open_table(EXPIRY).map_err(fault)?;
        for ((at, name), is_present) in &memtable.deadlines {
            let key = (at.as_millis(), name.as_str());
            if *is_present {
                expiry.insert(key, ()).map_err(fault)?;
            } else {
                expiry.remove(key).map_err(fault)?;
            }
        }
    }
    if !memtable.entries.is_empty() {
        let mut entries = transaction.open_table(ENTRIES).map_err(fault)?;
        for (key, value) in &memtable.entries {
            match value {
                Some(value) => entries
                    .insert(key.as_str(), encode_entry(key, value).as_slice())
                    .map_err(fault)?,
                None => entries.remove(key.as_str()).map_err(fault)?,
            };
        }
    }
    if !memtable.discarded.is_empty() {
        let mut garbage = transaction.open_table(GARBAGE).map_err(fault)?;
        for id in &memtable.discarded {
            garbage.insert(id, ()).map_err(fault)?;
        }
    }
    if memtable.has_metadata() {
        let mut meta = transaction.open_table(META).map_err(fault)?;
        if let Some(next_id) = memtable.next_id {
            meta.insert(NEXT_ID_KEY, next_id.to_be_bytes().as_slice())
                .map_err(fault)?;
        }
        if let Some(rules) = memtable.rules {
            meta.insert(FORMAT_KEY, encode_format(rules).as_slice())
                .map_err(fault)?;
        }
        if let Some(ownership) = &memtable.ownership {
            let value = prost::Message::encode_to_vec(&**ownership);
            meta.insert(OWNERSHIP_KEY, value.as_slice()).map_err(fault)?;
        }
        if let Some(applied) = &memtable.applied {
            meta.insert(APPLIED_KEY, applied.as_ref()).map_err(fault)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::page_filling;

    #[test]
    fn page_filling_yields_each_item_once_in_sorted_rounds() {
        for count in 0..23 {
            let mut order: Vec<u32> = page_filling(0..count).collect();
            let descents = order.windows(2).filter(|pair| pair[0] > pair[1]).count();
            assert!(descents <= 1, "{order:?}");
            order.sort_unstable();
            assert!(order.into_iter().eq(0..count));
        }
    }
}
