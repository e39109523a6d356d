//! Reading entries, from the cache or from segments. Reads do not go through the writer.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;

use crate::{
    context::Context,
    error::{Damage, ReadError},
    format::record::{self, Kind, RECORD_HEADER_BYTES},
    index::RecordLocation,
    journal::Journal,
    limits::{READ_GAP_BYTES, READ_SPAN_BYTES},
    replica_log::{LogState, record_bytes},
    segment::Segment,
    types::{Entry, Leader, LogId, ReplicaKey, ReplicaState},
};

enum EntrySource {
    Cached(Entry),
    Stored(Stored),
}

struct Stored {
    id: LogId,
    location: RecordLocation,
    segment: Arc<Segment>,
}

impl Stored {
    /// Start and end of the record in a buffer that was read from offset `start`.
    fn range(&self, start: u64) -> (usize, usize) {
        let at = (u64::from(self.location.offset) - start) as usize;
        (at, at + RECORD_HEADER_BYTES + self.location.length as usize)
    }
}

impl Journal {
    /// Reads a replica's entries in `range`, in order. Entries before the purge point and past the end are missing.
    /// Stops before the payloads exceed `max_bytes`, but returns at least one entry if there is one. May read from the
    /// disk.
    ///
    /// # Errors
    /// When the journal stopped, a segment cannot be read or a stored entry is damaged. Such a segment is retired.
    pub fn read(&self, key: ReplicaKey, range: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>, ReadError> {
        let sources = self.find(key, range, max_bytes, false)?.unwrap_or_default();
        fetch(&self.context, key, sources)
    }

    /// Like [`Journal::read`], but never reads from the disk. Returns `None` when an entry is not in the cache.
    ///
    /// # Errors
    /// When the journal stopped.
    pub fn read_cached(
        &self,
        key: ReplicaKey,
        range: Range<u64>,
        max_bytes: u64,
    ) -> Result<Option<Vec<Entry>>, ReadError> {
        match self.find(key, range, max_bytes, true)? {
            Some(sources) => fetch(&self.context, key, sources).map(Some),
            None => Ok(None),
        }
    }

    /// The size of the payload of the entry at `index`, if the replica has it. Never reads from the disk.
    pub fn payload_bytes(&self, key: ReplicaKey, index: u64) -> Option<u64> {
        let log = self.context.log(key)?;
        let inner = log.lock();
        match inner.submitted.cached(index) {
            Some(entry) => Some(entry.payload.len() as u64),
            None => inner.disk.index.get(index).map(|(location, _)| location.length.into()),
        }
    }

    /// The leader that proposed the entry at `index`, if the replica has it. Never reads from the disk.
    pub fn leader_at(&self, key: ReplicaKey, index: u64) -> Option<Leader> {
        self.context.log(key)?.lock().leader_at(index)
    }

    /// Like [`Journal::leader_at`], but for the log as synced to disk.
    pub fn synced_leader_at(&self, key: ReplicaKey, index: u64) -> Option<Leader> {
        let log = self.context.log(key)?;
        let inner = log.lock();
        inner.disk.index.get(index).map(|(_, leader)| leader)
    }

    /// The replica's state as submitted. Empty for an unknown replica.
    pub fn state(&self, key: ReplicaKey) -> ReplicaState {
        match self.context.log(key) {
            Some(log) => log.lock().submitted.state(),
            None => ReplicaState::default(),
        }
    }

    fn find(
        &self,
        key: ReplicaKey,
        range: Range<u64>,
        max_bytes: u64,
        cached_only: bool,
    ) -> Result<Option<Vec<EntrySource>>, ReadError> {
        if let Some(failure) = self.failed() {
            return Err(failure.into());
        }
        let Some(log) = self.context.log(key) else {
            return Ok(Some(Vec::new()));
        };
        let inner = log.lock();
        let Some(last) = inner.submitted.last else {
            return Ok(Some(Vec::new()));
        };
        let mut sources = Vec::new();
        let mut bytes = 0;
        for index in range.start.max(inner.submitted.first)..range.end.min(last.index.saturating_add(1)) {
            if let Some(entry) = inner.submitted.cached(index) {
                bytes += entry.payload.len() as u64;
                if bytes > max_bytes && !sources.is_empty() {
                    break;
                }
                sources.push(EntrySource::Cached(entry.clone()));
                continue;
            }
            if cached_only {
                return Ok(None);
            }
            let stored = locate(&self.context, &inner, index)?;
            bytes += u64::from(stored.location.length);
            if bytes > max_bytes && !sources.is_empty() {
                break;
            }
            sources.push(EntrySource::Stored(stored));
        }
        Ok(Some(sources))
    }
}

/// Locates an entry on disk. The caller holds the replica's lock, which keeps segments with its live records from being
/// freed.
fn locate(context: &Context, inner: &LogState, index: u64) -> Result<Stored, ReadError> {
    let missing = |expected: String, found: &str| Damage {
        path: context.dir.clone(),
        offset: 0,
        expected,
        found: found.to_string(),
    };
    let (location, leader) = inner
        .disk
        .index
        .get(index)
        .ok_or_else(|| missing(format!("entry {index} in the index"), "none"))?;
    let segment = context
        .segment(location.segment)
        .ok_or_else(|| missing(format!("segment {}", location.segment), "none"))?;
    Ok(Stored {
        id: LogId { leader, index },
        location,
        segment,
    })
}

fn fetch(context: &Context, key: ReplicaKey, sources: Vec<EntrySource>) -> Result<Vec<Entry>, ReadError> {
    let mut entries = Vec::with_capacity(sources.len());
    let mut span: Vec<Stored> = Vec::new();
    for source in sources {
        match source {
            EntrySource::Stored(stored) => {
                if !span.is_empty() && !continues(&span, &stored) {
                    read_span(context, key, &span, &mut entries)?;
                    span.clear();
                }
                span.push(stored);
            }
            EntrySource::Cached(entry) => {
                read_span(context, key, &span, &mut entries)?;
                span.clear();
                entries.push(entry);
            }
        }
    }
    read_span(context, key, &span, &mut entries)?;
    Ok(entries)
}

/// Whether one read can cover `span` and `next`.
fn continues(span: &[Stored], next: &Stored) -> bool {
    let (Some(first), Some(last)) = (span.first(), span.last()) else {
        return false;
    };
    let last_end = u64::from(last.location.offset) + record_bytes(last.location.length as usize);
    let start = u64::from(next.location.offset);
    let end = start + record_bytes(next.location.length as usize);
    first.location.segment == next.location.segment
        && start >= last_end
        && start - last_end <= READ_GAP_BYTES
        && end - u64::from(first.location.offset) <= READ_SPAN_BYTES
}

fn read_span(context: &Context, key: ReplicaKey, span: &[Stored], entries: &mut Vec<Entry>) -> Result<(), ReadError> {
    let result = read_records(key, span, entries);
    if let (Err(error), Some(first)) = (&result, span.first()) {
        context.report(&first.segment, error);
    }
    result
}

fn read_records(key: ReplicaKey, span: &[Stored], entries: &mut Vec<Entry>) -> Result<(), ReadError> {
    let (Some(first), Some(last)) = (span.first(), span.last()) else {
        return Ok(());
    };
    let start = u64::from(first.location.offset);
    let end = u64::from(last.location.offset) + record_bytes(last.location.length as usize);
    let mut buffer = vec![0; (end - start) as usize];
    let io = |source| ReadError::Io {
        path: first.segment.path.clone(),
        source,
    };
    first.segment.file.read_at(&mut buffer, start).map_err(io)?;
    if verify_all(key, span, &buffer, start).is_err() {
        // The page cache may be stale, so only a mismatch on the disk is damage.
        first.segment.file.forget_cached();
        first.segment.file.read_at(&mut buffer, start).map_err(io)?;
        verify_all(key, span, &buffer, start)?;
    }
    let buffer = Bytes::from(buffer);
    entries.extend(span.iter().map(|stored| {
        let (at, until) = stored.range(start);
        Entry {
            id: stored.id,
            payload: buffer.slice(at + RECORD_HEADER_BYTES..until),
        }
    }));
    Ok(())
}

/// Checks that `buffer`, which was read from offset `start`, has all records of `span`.
fn verify_all(key: ReplicaKey, span: &[Stored], buffer: &[u8], start: u64) -> Result<(), Damage> {
    span.iter().try_for_each(|stored| {
        let (at, until) = stored.range(start);
        verify(key, stored, &buffer[at..until])
    })
}

/// Checks that `bytes` are the record that the index refers to.
fn verify(key: ReplicaKey, stored: &Stored, bytes: &[u8]) -> Result<(), Damage> {
    let offset = u64::from(stored.location.offset);
    let damage = |found: String| Damage {
        path: stored.segment.path.clone(),
        offset,
        expected: format!(
            "entry {} of group {} replica {}",
            stored.id.index, key.group, key.replica
        ),
        found,
    };
    let record = record::decode_one(bytes, stored.segment.seed, offset)
        .ok_or_else(|| damage("bytes that do not match their checksum".into()))?;
    let header = record.header;
    let is_entry = matches!(header.kind, Kind::Entry | Kind::Moved);
    let is_expected =
        header.key == key && header.id == stored.id && record.payload.len() == stored.location.length as usize;
    if !is_entry || !is_expected {
        return Err(damage(format!("a record of {:?}, {:?}", header.key, header.id)));
    }
    Ok(())
}

/// Reads one entry, which the writer then moves.
pub(crate) fn read_stored(
    context: &Context,
    key: ReplicaKey,
    id: LogId,
    location: RecordLocation,
    segment: Arc<Segment>,
) -> Result<Bytes, ReadError> {
    let mut entries = Vec::with_capacity(1);
    read_span(context, key, &[Stored { id, location, segment }], &mut entries)?;
    Ok(entries.pop().map(|entry| entry.payload).unwrap_or_default())
}
