//! Housekeeping: frees the logs of removed streams, and copies logs that consist mostly of obsolete frames.

use std::fs::File;

use weir_protocol::StreamName;

use super::frame::{self, Kind};
use super::log::{Frames, Log, damaged};
use super::writer::{Writer, read, write};
use super::{FileStorage, disk};
use crate::types::damage::{Damage, RowRange};
use crate::types::erasure::{Erasure, Phase};
use crate::types::error::StorageError;
use crate::types::record::StreamRecord;
use crate::types::row::Packer;

/// How many logs one step frees.
const FREED_PER_STEP: usize = 64;

/// How many bytes of rows are joined and written at a time.
const COPIED_PER_WRITE: u64 = 4 << 20;

impl FileStorage {
    /// See [`crate::contract::Maintenance::maintain`]. One step frees some logs and copies one.
    pub(super) fn maintain_step(&self) -> Result<bool, StorageError> {
        let _maintenance = self.maintenance.lock().map_err(|_| StorageError::panicked())?;
        let more_trash = self.files.empty_trash(FREED_PER_STEP)?;
        let Some((id, name)) = write(&self.tables)?.wasteful.pop_first() else {
            return Ok(more_trash);
        };
        let is_of_stream = |damage: &Damage| damage.rows.as_ref().is_some_and(|rows| rows.stream_id == id);
        let damage = || self.damage.lock().map_err(|_| StorageError::panicked());
        if damage()?.as_ref().is_some_and(is_of_stream) {
            return Ok(true);
        }
        match self.copy_log(id, &name) {
            // The log stays as it is. Which payload it has lost is for a scrub to find.
            Err(StorageError::Damaged(cause)) => {
                damage()?.get_or_insert(Damage {
                    cause,
                    stream: Some(name),
                    rows: Some(RowRange {
                        stream_id: id,
                        positions: 0..0,
                    }),
                });
            }
            // A copy needs space before it frees any. This log becomes a candidate again when it grows.
            Err(StorageError::Full) => {
                tracing::warn!(stream = %name, "no space is left to compact a stream's log file")
            }
            other => other?,
        }
        Ok(more_trash || !read(&self.tables)?.wasteful.is_empty())
    }

    /// See [`crate::contract::Maintenance::erase`]. Copies the logs of trimmed streams, one per step.
    pub(super) fn erase_step(&self, erasure: &mut Erasure) -> Result<(), StorageError> {
        let _maintenance = self.maintenance.lock().map_err(|_| StorageError::panicked())?;
        match &mut erasure.phase {
            Phase::Counting => {
                // A log has only its own stream, so the counts show whether any must be copied.
                erasure.count(&self.view_of(&*read(&self.tables)?), 0)?;
                if erasure.result().is_some() {
                    self.write(|writer| writer.reset(&self.tables, &self.files))?;
                    erasure.phase = Phase::Logs(Vec::new());
                }
            }
            Phase::Due | Phase::Collecting | Phase::Copying(_) => {
                // This empties the redo log, and moves the logs of removed streams to the trash.
                self.write(|writer| writer.reset(&self.tables, &self.files))?;
                let tables = read(&self.tables)?;
                let trimmed = tables
                    .meta
                    .streams
                    .iter()
                    .filter(|(_, record)| record.retention.freed_bytes > 0);
                erasure.phase = Phase::Logs(trimmed.map(|(name, record)| (record.id, name.clone())).collect());
            }
            Phase::Logs(logs) => {
                if let Some((id, name)) = logs.pop() {
                    self.copy_log(id, &name)?;
                    erasure.rewritten_bytes += read(&self.tables)?.logs.get(&id).map_or(0, |log| log.end);
                } else if !self.files.empty_trash(FREED_PER_STEP)? {
                    erasure.phase = Phase::Done;
                }
            }
            Phase::Done => {}
        }
        Ok(())
    }

    /// Replaces a log by a copy without obsolete frames. Writes continue while the existing frames are copied, and wait
    /// only for the copy of the frames appended meanwhile.
    fn copy_log(&self, id: u64, name: &StreamName) -> Result<(), StorageError> {
        let (record, until) = {
            let tables = read(&self.tables)?;
            let record = tables.meta.streams.get(name).filter(|record| record.id == id);
            let (Some(record), Some(log)) = (record, tables.logs.get(&id)) else {
                return Ok(());
            };
            (record.clone(), log.written())
        };
        if until == 0 {
            return Ok(());
        }
        let log = self.files.log(id, false)?;
        let copier = Copier::begin(self, id, name, &record)?;
        let result = self.copy_and_replace(copier, name, &log, until);
        if result.is_err() {
            // If this fails as well, the next start removes the copy.
            let _ = std::fs::remove_file(self.files.copy_path(id));
        }
        result
    }

    /// Copies `log` up to the position `until` without the writer lock, and then takes the lock to finish the copy.
    fn copy_and_replace(
        &self,
        mut copier: Copier,
        name: &StreamName,
        log: &File,
        until: u64,
    ) -> Result<(), StorageError> {
        copier.rows(log, 0, until)?;
        copier.sync()?;
        self.write(|writer| self.finish_copy(writer, copier, name, log, until))
    }

    /// Copies what `log` has after the position `until`, and replaces it with the copy.
    fn finish_copy(
        &self,
        writer: &mut Writer,
        mut copier: Copier,
        name: &StreamName,
        log: &File,
        until: u64,
    ) -> Result<(), StorageError> {
        let id = copier.id;
        // A replay of the redo log must never write over the copy.
        writer.reset(&self.tables, &self.files)?;
        {
            let tables = read(&self.tables)?;
            let record = tables.meta.streams.get(name).filter(|record| record.id == id);
            let (Some(record), Some(old)) = (record, tables.logs.get(&id)) else {
                // The stream was removed during the copy.
                return Ok(std::fs::remove_file(self.files.copy_path(id))?);
            };
            copier.rows(log, until, old.end)?;
            copier.log.dead = record.retention.freed_bytes - copier.head.retention.freed_bytes;
            for (producer, state) in tables.meta.producers(id) {
                copier.write(|writer| writer.producer(producer, Some(state)))?;
            }
            copier.log.record_bytes = copier.write(|frames| frames.record(writer.seq(), record))?;
        }
        copier.sync()?;
        {
            let mut tables = write(&self.tables)?;
            self.files.replace(id)?;
            tables.logs.insert(id, copier.log);
        }
        self.files.sync(std::iter::empty())
    }
}

/// An unfinished copy.
struct Copier {
    id: u64,
    file: File,
    /// The copy's state in memory.
    log: Log,
    /// The record in the copy's head frame. The copy has exactly the bytes that this record does not mark as freed.
    head: StreamRecord,
}

impl Copier {
    fn begin(storage: &FileStorage, id: u64, name: &StreamName, record: &StreamRecord) -> Result<Self, StorageError> {
        let path = storage.files.copy_path(id);
        let file = File::options().write(true).create(true).truncate(true).open(path)?;
        let mut copier = Self {
            id,
            file,
            log: Log::default(),
            head: record.clone(),
        };
        copier.write(|writer| writer.head(name, 0, record))?;
        Ok(copier)
    }

    /// Appends frames and returns the result of `write`.
    fn write<T>(&mut self, write: impl FnOnce(&mut frame::Writer<'_>) -> T) -> Result<T, StorageError> {
        let mut buffer = Vec::new();
        let result = write(&mut frame::Writer::new(self.id, self.log.end, &mut buffer));
        disk::write(&self.file, &buffer, self.log.end)?;
        self.log.end += buffer.len() as u64;
        Ok(result)
    }

    /// Appends the rows in `log` between the positions `from` and `until`, and joins small ones.
    fn rows(&mut self, log: &File, from: u64, until: u64) -> Result<(), StorageError> {
        let mut frames = Frames::new(log, self.id, from, until);
        let mut packer = Packer::default();
        let mut packed_bytes = 0;
        let freed = self.head.retention.freed();
        while let Some((at, frame)) = frames.next()? {
            if frame.kind != Kind::Row {
                continue;
            }
            let row = frame.row().ok_or_else(|| damaged(self.id, at))?;
            for part in row.as_ref().without(&freed) {
                packer.add(part.start, part.continues, part.lengths.iter(), &part.payload);
            }
            packed_bytes += frame.bytes();
            if packed_bytes >= COPIED_PER_WRITE {
                self.write_packed(std::mem::take(&mut packer))?;
                packed_bytes = 0;
            }
        }
        self.write_packed(packer)
    }

    fn write_packed(&mut self, mut packer: Packer) -> Result<(), StorageError> {
        let rows = packer.finish();
        let positions = self.write(|writer| {
            let written = rows.iter().map(|row| {
                let position = writer.position();
                writer.row(row);
                (row.start, position)
            });
            written.collect::<Vec<_>>()
        })?;
        for (start, position) in positions {
            self.log.index_row(start, position);
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), StorageError> {
        disk::sync(&self.file)
    }
}
