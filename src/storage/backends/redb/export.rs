//! Exports a store in verified chunks, while writes continue. A cursor is the table and key of the last exported record.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow, Range};
use std::sync::Arc;

use ::redb::{ReadOnlyTable, ReadTransaction, ReadableTable as _, TableDefinition};
use bytes::{BufMut, Bytes, BytesMut};
use weir_mutant::Mutant;
use weir_protocol::StreamName;
use weir_protocol::producer::ProducerState;

use super::chunk::{
    self, ENTRIES_TABLE, EXPIRY_TABLE, FORKS_TABLE, GARBAGE_TABLE, META_TABLE, PRODUCERS_TABLE, ROWS_TABLE,
    STREAMS_TABLE, number, pair, put, put_row,
};
use super::freed::Freed;
use super::internals::read_ahead::ReadAhead;
use super::internals::scrub::stream_name;
use super::store::OpenFile;
use super::tables::{
    ENTRIES, EXPIRY, FORKS, GARBAGE, META, OUTBOX, PRODUCERS, ROWS, STREAMS, decode_entry, decode_record, decode_row,
    row_key, row_start, row_stream,
};
use super::{fault, live_rows};
use crate::contract::{Export, ProducerTable};
use crate::features::tier::{Key, Object};
use crate::rules::unmarked;
use crate::types::damage::Damage;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::record::{State, StreamRecord};
use crate::types::reference::ForkOf;

const TABLES: u8 = 9;

/// A view is stale once the store has written a quarter of its size, but at least this much.
const MIN_STALE_BYTES: u64 = 16 << 20;

/// A view of a store. The store cannot reuse the pages that the view references, so it should not live longer than necessary.
pub(super) struct RedbExport {
    transaction: ReadTransaction,
    file: Arc<OpenFile>,
    /// The file's count of written bytes at which the view becomes stale.
    stale_at_bytes: u64,
}

impl RedbExport {
    /// The cursor after the last possible row.
    pub(super) const AFTER_ROWS: &[u8] = b"\x02\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff";

    pub(super) fn begin(file: &Arc<OpenFile>) -> Result<Self, StorageError> {
        Ok(Self {
            transaction: file.begin_read()?,
            file: Arc::clone(file),
            stale_at_bytes: file.control.written_bytes() + MIN_STALE_BYTES.max(file.control.file_bytes() / 4),
        })
    }

    /// Verifies a record. A damaged row is reported with the name of its stream.
    fn verify(&self, table: u8, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        chunk::verify(table, key, value).map_err(|error| match (table, key.try_into(), error.damage()) {
            (ROWS_TABLE, Ok(key), Some(cause)) => {
                let damage = Damage::new(cause).of(stream_name(&self.file, row_stream(key)));
                self.file.control.record_damage(damage.clone());
                StorageError::Damaged(damage.to_string())
            }
            _ => error,
        })
    }

    /// Visits every stream's record.
    fn streams(&self, mut visit: impl FnMut(StreamName, StreamRecord)) -> Result<(), StorageError> {
        let table = self.transaction.open_table(STREAMS).map_err(fault)?;
        for entry in table.range::<&str>(..).map_err(fault)? {
            let (name, value) = entry.map_err(fault)?;
            let record = decode_record(name.value(), value.value())?;
            let name = StreamName::new(name.value());
            visit(name.map_err(|error| StorageError::Damaged(error.to_string()))?, record);
        }
        Ok(())
    }

    fn chunk(&self, cursor: &Bytes, max_bytes: usize, has_rows: bool) -> Result<(Bytes, Option<Bytes>), StorageError> {
        let mut piece = BytesMut::new();
        let mut last = cursor.clone();
        let dead = DeadData::open(&self.transaction)?;
        let mut read_ahead = ReadAhead::new(&self.file.control);
        let (table, after) = match cursor.split_first() {
            Some((table, key)) => (*table, Some(key)),
            None => (META_TABLE, None),
        };
        let mut after = after.map(<[u8]>::to_vec);
        for table in table..TABLES {
            if table == ROWS_TABLE && !has_rows {
                continue;
            }
            let mut is_full = false;
            let mut verified = Ok(());
            let skips_all = table == PRODUCERS_TABLE && weir_mutant::is(Mutant::ForgetProducers);
            let mut skips_first = table == ROWS_TABLE && after.is_none() && weir_mutant::is(Mutant::SkipRowInSnapshot);
            visit(&self.transaction, table, after.take().as_deref(), &mut |key, value| {
                if skips_all || skips_first {
                    skips_first = false;
                    return ControlFlow::Continue(());
                }
                reach(&mut read_ahead, table, key);
                if !piece.is_empty() && piece.len() + value.len() > max_bytes {
                    is_full = true;
                    return ControlFlow::Break(());
                }
                verified = self
                    .verify(table, key, value)
                    .and_then(|()| dead.put_live(&mut piece, table, key, value));
                if verified.is_err() {
                    return ControlFlow::Break(());
                }
                let mut cursor = BytesMut::with_capacity(1 + key.len());
                cursor.put_u8(table);
                cursor.put_slice(key);
                last = cursor.freeze();
                ControlFlow::Continue(())
            })?;
            verified?;
            if is_full {
                return Ok((piece.freeze(), Some(last)));
            }
        }
        Ok((piece.freeze(), None))
    }

    fn put_rows(&self, id: u64, positions: Range<u64>, chunk: &mut BytesMut) -> Result<(), StorageError> {
        let rows = self.transaction.open_table(ROWS).map_err(fault)?;
        let start = row_key(id, positions.start);
        let first = rows
            .range::<&[u8; 16]>(&row_key(id, 0)..=&start)
            .map_err(fault)?
            .next_back();
        let first = first.transpose().map_err(fault)?.map_or(start, |(key, _)| *key.value());
        let mut at = positions.start;
        for entry in rows
            .range::<&[u8; 16]>(&first..&row_key(id, positions.end))
            .map_err(fault)?
        {
            let (key, value) = entry.map_err(fault)?;
            self.verify(ROWS_TABLE, key.value(), value.value())?;
            let row = decode_row(key.value(), value.value())?;
            if !(row.start..row.end()).contains(&at) {
                break;
            }
            let part = row.slice(at..row.end().min(positions.end));
            put_row(chunk, id, &part);
            at = part.end();
            // The next page may be a damaged one of a deleted stream.
            if at == positions.end {
                break;
            }
        }
        Ok(())
    }
}

/// Dropped data that is still in the file. A backup must not contain it.
struct DeadData {
    freed: Freed,
    garbage: ReadOnlyTable<u64, ()>,
}

impl DeadData {
    fn open(transaction: &ReadTransaction) -> Result<Self, StorageError> {
        Ok(Self {
            freed: Freed::open(transaction)?,
            garbage: transaction.open_table(GARBAGE).map_err(fault)?,
        })
    }

    /// Adds a record to a chunk. Skips the producers of removed streams and the freed parts of rows.
    fn put_live(&self, piece: &mut BytesMut, table: u8, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        if table == PRODUCERS_TABLE && self.garbage.get(pair(key)?.0).map_err(fault)?.is_some() {
            return Ok(());
        }
        if let (ROWS_TABLE, Ok(key)) = (table, key.try_into()) {
            let id = row_stream(key);
            let holes = self.freed.after(id, row_start(key))?;
            if !holes.is_empty() {
                for part in decode_row(key, value)?.without(&holes) {
                    put_row(piece, id, &part);
                }
                return Ok(());
            }
        }
        put(piece, table, key, value);
        Ok(())
    }
}

impl Export for RedbExport {
    fn piece(&self, cursor: &Bytes, max_bytes: usize) -> Result<(Bytes, Option<Bytes>), StorageError> {
        self.file.control.read(|| self.chunk(cursor, max_bytes, true))
    }

    fn piece_without_rows(&self, cursor: &Bytes, max_bytes: usize) -> Result<(Bytes, Option<Bytes>), StorageError> {
        self.file.control.read(|| self.chunk(cursor, max_bytes, false))
    }

    fn rows(&self, stream_id: u64, positions: Range<u64>, chunk: &mut BytesMut) -> Result<(), StorageError> {
        self.file.control.read(|| self.put_rows(stream_id, positions, chunk))
    }

    fn is_stale(&self) -> bool {
        self.file.control.written_bytes() >= self.stale_at_bytes
    }

    fn digest(&self) -> Result<u128, StorageError> {
        self.file.control.read(|| super::digest::digest(&self.transaction))
    }

    fn producers(&self) -> Result<ProducerTable, StorageError> {
        let mut producers = ProducerTable::new();
        let mut names = BTreeMap::new();
        self.streams(|stream, record| {
            if record.state == State::Live {
                producers.insert(stream.clone(), BTreeMap::new());
                names.insert(record.id, stream);
            }
        })?;
        let table = self.transaction.open_table(PRODUCERS).map_err(fault)?;
        for entry in table.iter().map_err(fault)? {
            let (key, value) = entry.map_err(fault)?;
            let (id, producer) = key.value();
            let (epoch, last_seq) = value.value();
            if let Some(stream_producers) = names.get(&id).and_then(|name| producers.get_mut(name)) {
                stream_producers.insert(producer.to_owned(), unmarked(ProducerState { epoch, last_seq }));
            }
        }
        Ok(producers)
    }

    fn objects(&self) -> Result<Vec<Object>, StorageError> {
        self.file.control.read(|| {
            let table = self.transaction.open_table(ENTRIES).map_err(fault)?;
            let (from, until) = Key::objects();
            let mut objects = Vec::new();
            for stored in table.range(&*from..&*until).map_err(fault)? {
                let (key, value) = stored.map_err(fault)?;
                let object: Object = entry::decode(&decode_entry(key.value(), value.value())?)?;
                if object.dead_at.is_none() {
                    objects.push(object);
                }
            }
            Ok(objects)
        })
    }

    fn forks(&self) -> Result<Vec<ForkOf>, StorageError> {
        let mut forks = Vec::new();
        self.streams(|name, record| {
            let reference = record.reference(&name);
            if let Some(fork) = record.fork {
                forks.push(ForkOf {
                    name,
                    id: record.id,
                    source: fork.source,
                    source_id: fork.source_id,
                    reference,
                });
            }
        })?;
        Ok(forks)
    }
}

/// The tables whose keys are texts.
pub(super) fn by_text(table: u8) -> TableDefinition<'static, &'static str, &'static [u8]> {
    match table {
        META_TABLE => META,
        STREAMS_TABLE => STREAMS,
        _ => ENTRIES,
    }
}

/// Reads ahead of an exported key, in the tables that can be large.
fn reach(read_ahead: &mut ReadAhead<'_>, table: u8, key: &[u8]) {
    match table {
        STREAMS_TABLE | ENTRIES_TABLE if let Ok(key) = std::str::from_utf8(key) => {
            read_ahead.reach(by_text(table), &key)
        }
        ROWS_TABLE if let Ok(key) = key.try_into() => read_ahead.reach(ROWS, &key),
        PRODUCERS_TABLE if let Ok(key) = pair(key) => read_ahead.reach(PRODUCERS, &key),
        EXPIRY_TABLE if let Ok(key) = pair(key) => read_ahead.reach(EXPIRY, &key),
        _ => {}
    }
}

type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// Visits the entries of a table after a key.
pub(super) fn visit(
    transaction: &ReadTransaction,
    table: u8,
    after: Option<&[u8]>,
    visit: Visit<'_>,
) -> Result<(), StorageError> {
    let damaged = || StorageError::Damaged("a cursor into an export".to_owned());
    match table {
        META_TABLE | STREAMS_TABLE | ENTRIES_TABLE => {
            let table = transaction.open_table(by_text(table)).map_err(fault)?;
            let after = after.map(std::str::from_utf8).transpose().map_err(|_| damaged())?;
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            for entry in table.range::<&str>((from, Bound::Unbounded)).map_err(fault)? {
                let (key, value) = entry.map_err(fault)?;
                if visit(key.value().as_bytes(), value.value()).is_break() {
                    return Ok(());
                }
            }
        }
        ROWS_TABLE => {
            let after: Option<[u8; 16]> = after.map(TryInto::try_into).transpose().map_err(|_| damaged())?;
            live_rows::visit(transaction, after, &mut |key, value| visit(key, value))?;
        }
        PRODUCERS_TABLE => {
            let table = transaction.open_table(PRODUCERS).map_err(fault)?;
            let after = after.map(pair).transpose()?;
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            for entry in table.range((from, Bound::Unbounded)).map_err(fault)? {
                let (key, value) = entry.map_err(fault)?;
                let (epoch, last_seq) = value.value();
                let mut state = [0; 16];
                state[..8].copy_from_slice(&epoch.to_be_bytes());
                state[8..].copy_from_slice(&last_seq.to_be_bytes());
                if visit(&pair_bytes(key.value()), &state).is_break() {
                    return Ok(());
                }
            }
        }
        FORKS_TABLE | EXPIRY_TABLE => {
            let definition = if table == FORKS_TABLE { FORKS } else { EXPIRY };
            let table = transaction.open_table(definition).map_err(fault)?;
            let after = after.map(pair).transpose()?;
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            for entry in table.range((from, Bound::Unbounded)).map_err(fault)? {
                let (key, _) = entry.map_err(fault)?;
                if visit(&pair_bytes(key.value()), &[]).is_break() {
                    return Ok(());
                }
            }
        }
        GARBAGE_TABLE => {
            let table = transaction.open_table(GARBAGE).map_err(fault)?;
            let after = after.map(number).transpose()?;
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            for entry in table.range((from, Bound::Unbounded)).map_err(fault)? {
                let (id, _) = entry.map_err(fault)?;
                if visit(&id.value().to_be_bytes(), &[]).is_break() {
                    return Ok(());
                }
            }
        }
        _ => {
            let table = transaction.open_table(OUTBOX).map_err(fault)?;
            let after = after.map(number).transpose()?;
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            for entry in table.range((from, Bound::Unbounded)).map_err(fault)? {
                let (key, value) = entry.map_err(fault)?;
                if visit(&key.value().to_be_bytes(), value.value()).is_break() {
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}

fn pair_bytes((number, text): (u64, &str)) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(8 + text.len());
    bytes.extend_from_slice(&number.to_be_bytes());
    bytes.extend_from_slice(text.as_bytes());
    bytes
}
