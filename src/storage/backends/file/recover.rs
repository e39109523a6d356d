//! Opens a store: replays the redo log into the streams' logs, then reads and checks every log.

use std::collections::HashSet;
use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use weir_protocol::StreamName;

use super::disk;
use super::files::Files;
use super::frame::{self, Frame, Kind};
use super::log::{Frames, Log, damaged};
use super::redo::{Op, Redo};
use super::tables::Tables;
use crate::backends::meta::Meta;
use crate::types::error::StorageError;
use crate::types::ranges;
use crate::types::record::StreamRecord;

/// Opens the store in `dir`. Everything in it is durable on return, and the redo log is empty.
pub(super) fn recover(dir: &Path, files: &Files) -> Result<(Tables, Redo), StorageError> {
    let mut tables = Tables::default();
    let mut replay = Replay::default();
    let redo = Redo::open(dir, &mut |ops| {
        replay.ops.extend(ops);
        Ok(())
    })?;
    let Some(mut redo) = redo else {
        if let Some(id) = files.logs()?.first() {
            return Err(StorageError::Damaged(format!(
                "redo.log is missing, although streams/{id}.log exists"
            )));
        }
        return Ok((tables, Redo::begin(dir, 0, &Meta::default())?));
    };
    replay.run(files, &mut tables)?;
    for id in files.logs()? {
        read_log(files, id, redo.seq(), &mut tables)?;
    }
    check_forks(&tables)?;
    // The redo log may be cleared only after all checks for damage have passed.
    if replay.changed {
        files.sync(replay.written.iter().copied())?;
        redo.reset(&tables.meta)?;
    } else {
        redo.cut_torn_end()?;
    }
    Ok((tables, redo))
}

/// The operations in the redo log.
#[derive(Default)]
struct Replay {
    ops: Vec<Op>,
    written: HashSet<u64>,
    /// Whether there is more than the state at the beginning of the redo log.
    changed: bool,
}

impl Replay {
    fn run(&mut self, files: &Files, tables: &mut Tables) -> Result<(), StorageError> {
        let discarded: HashSet<u64> = self.ops.iter().filter_map(Op::discarded).collect();
        for op in std::mem::take(&mut self.ops) {
            match op {
                Op::Write { id, position, frames } => {
                    self.changed = true;
                    if !discarded.contains(&id) {
                        write_again(files, id, position, &frames)?;
                        self.written.insert(id);
                    }
                }
                Op::Discard { id } => {
                    self.changed = true;
                    files.discard(id)?;
                }
                Op::NextId(next_id) => tables.meta.raise_next_id(next_id),
                Op::Rules(rules) => tables.meta.rules = rules,
                Op::Applied(applied) => tables.meta.applied = Some(applied),
                Op::Entry(key, value) => tables.meta.change_entries([(key, value)].into()),
            }
        }
        Ok(())
    }
}

/// Writes frames that the log may have already, in whole or in part.
fn write_again(files: &Files, id: u64, position: u64, frames: &[u8]) -> Result<(), StorageError> {
    let file = files.log(id, position == 0)?;
    let length = file.metadata()?.len();
    if position > length {
        return Err(StorageError::Damaged(format!(
            "streams/{id}.log has {length} bytes, but redo.log continues that file at byte {position}"
        )));
    }
    Ok(disk::write(&file, frames, position)?)
}

/// Reads and checks one stream's log. `last_seq` is the sequence number of the redo log's last batch.
fn read_log(files: &Files, id: u64, last_seq: u64, tables: &mut Tables) -> Result<(), StorageError> {
    let file: Arc<File> = files.log(id, false)?;
    let end = file.metadata()?.len();
    let mut frames = Frames::new(&file, id, 0, end);
    let head = frames.next()?.and_then(|(_, frame)| frame.head());
    let head = head.filter(|(_, _, record)| record.id == id);
    let (name, seq, record) = head.ok_or_else(|| damaged(id, 0))?;
    let holes = record.retention.freed();
    let missing_bytes = record.retention.freed_bytes;
    let mut reader = Reader {
        id,
        rows_end: ranges::skip(record.base.position(), &holes),
        holes,
        last_record: None,
        log: Log::ending_at(end),
    };
    while let Some((at, frame)) = frames.next()? {
        reader.apply(at, &frame, tables).ok_or_else(|| damaged(id, at))?;
    }
    let (seq, record) = match reader.last_record.take() {
        None => (seq, record),
        Some((at, frame)) => {
            let last = frame
                .record()
                .filter(|(_, last)| last.id == id && last.base == record.base);
            last.ok_or_else(|| damaged(id, at))?
        }
    };
    if seq > last_seq {
        return Err(StorageError::Damaged(format!(
            "redo.log ends with batch {last_seq}, but streams/{id}.log has batch {seq}"
        )));
    }
    reader.log.dead += record.retention.freed_bytes.saturating_sub(missing_bytes);
    reader.finish(name, record, tables)
}

struct Reader {
    id: u64,
    /// Frame and position of the last record. Earlier ones are not decoded, as there may be one per append.
    last_record: Option<(u64, Frame)>,
    /// Position in the stream where the next row must begin.
    rows_end: u64,
    /// The ranges that were freed before the log was begun or copied.
    holes: Vec<Range<u64>>,
    log: Log,
}

impl Reader {
    /// Applies the next frame; `None` if it is invalid at this position.
    fn apply(&mut self, at: u64, frame: &Frame, tables: &mut Tables) -> Option<()> {
        match frame.kind {
            Kind::Head => return None,
            Kind::Record => {
                self.last_record = Some((at, frame.clone()));
                self.log.dead += self.log.record_bytes;
                self.log.record_bytes = frame.bytes();
            }
            Kind::Row => {
                let row = frame.row()?;
                if row.start != self.rows_end {
                    return None;
                }
                self.rows_end = ranges::skip(row.end(), &self.holes);
                self.log.index_row(row.start, at);
            }
            Kind::Producer => {
                let (producer, state) = frame.producer()?;
                let was_known = tables.meta.producer(self.id, producer).is_some();
                self.log.dead += frame::dead_producer_bytes(producer, was_known, state);
                tables.meta.set_producer(self.id, producer.into(), state);
            }
        }
        Some(())
    }

    fn finish(self, name: StreamName, record: StreamRecord, tables: &mut Tables) -> Result<(), StorageError> {
        let id = self.id;
        if self.rows_end != record.tail.position() {
            return Err(StorageError::Damaged(format!(
                "streams/{id}.log ends at byte {}, where the stream has {} of {} bytes",
                self.log.end,
                self.rows_end,
                record.tail.position()
            )));
        }
        if self.log.is_wasteful() {
            tables.wasteful.insert(id, name.clone());
        }
        tables.logs.insert(id, self.log);
        if tables.meta.restore(name.clone(), record) {
            Ok(())
        } else {
            Err(StorageError::Damaged(format!(
                "streams/{id}.log and another log file both belong to stream {name}"
            )))
        }
    }
}

/// Checks that every fork's source exists and has the inherited bytes.
fn check_forks(tables: &Tables) -> Result<(), StorageError> {
    for (name, record) in &tables.meta.streams {
        let Some(fork) = &record.fork else {
            continue;
        };
        let source = tables.meta.streams.get(&fork.source);
        let has_source = source
            .is_some_and(|source| source.id == fork.source_id && source.id < record.id && source.tail >= record.base);
        if !has_source {
            return Err(StorageError::Damaged(format!(
                "streams/{}.log: stream {name} is a fork of {}, which is missing or incomplete",
                record.id, fork.source
            )));
        }
    }
    Ok(())
}
