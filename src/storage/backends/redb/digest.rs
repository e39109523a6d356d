//! A hash of the state that replicas share.
//!
//! It excludes what each store does at its own pace: how the bytes of a stream are cut into rows, and which garbage is left
//! by deletes and trims. It also excludes [`crate::command::Batch::applied`], which may differ between replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use ::redb::ReadTransaction;
use xxhash_rust::xxh3::Xxh3;

use super::chunk::{
    ENTRIES_TABLE, EXPIRY_TABLE, FORKS_TABLE, META_TABLE, OUTBOX_TABLE, PRODUCERS_TABLE, ROWS_TABLE, STREAMS_TABLE,
};
use super::export::visit;
use super::tables::{
    FORMAT_KEY, GARBAGE, NEXT_ID_KEY, OWNERSHIP_KEY, STREAMS, decode_record, decode_row, encode_format,
};
use super::{fault, live_rows};
use crate::features::subscriptions::key::Kind;
use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::ranges;
use crate::types::row::RowRef;
use crate::types::version::RulesVersion;

/// # Errors
/// [`StorageError`], also when a row is damaged or missing. A hash of such a store would pass for that of another history.
pub(super) fn digest(transaction: &ReadTransaction) -> Result<u128, StorageError> {
    let garbage = garbage(transaction)?;
    let mut hash = Xxh3::new();
    for table in [
        META_TABLE,
        STREAMS_TABLE,
        PRODUCERS_TABLE,
        FORKS_TABLE,
        EXPIRY_TABLE,
        OUTBOX_TABLE,
        ENTRIES_TABLE,
    ] {
        visit(transaction, table, None, &mut |key, value| {
            let is_included = match table {
                // The first version is left out, so that stores that never had another one keep their hash.
                META_TABLE if key == FORMAT_KEY.as_bytes() => value != encode_format(RulesVersion::FIRST),
                META_TABLE => key == NEXT_ID_KEY.as_bytes() || key == OWNERSHIP_KEY.as_bytes(),
                // The hash is shown to operators, so it must not depend on secrets.
                ENTRIES_TABLE => Kind::of(key) != Some(Kind::Secrets),
                PRODUCERS_TABLE => !garbage.contains(&stream_id(key)),
                _ => true,
            };
            if is_included {
                put(&mut hash, table, key, value);
            }
            ControlFlow::Continue(())
        })?;
    }
    rows(transaction, &mut hash)?;
    Ok(hash.digest128())
}

/// Ids of deleted streams of which rows or producers are left.
fn garbage(transaction: &ReadTransaction) -> Result<BTreeSet<u64>, StorageError> {
    let table = transaction.open_table(GARBAGE).map_err(fault)?;
    let ids = table.range::<u64>(..).map_err(fault)?;
    ids.map(|entry| Ok(entry.map_err(fault)?.0.value())).collect()
}

/// What the streams' records say of their rows.
#[derive(Default)]
struct ExpectedRows {
    /// The freed and tiered ranges of the streams that have any, by id.
    holes: BTreeMap<u64, Vec<Range<u64>>>,
    /// The payload of all streams outside of those ranges.
    bytes: u64,
}

fn expected_rows(transaction: &ReadTransaction) -> Result<ExpectedRows, StorageError> {
    let table = transaction.open_table(STREAMS).map_err(fault)?;
    let mut expected = ExpectedRows::default();
    for entry in table.range::<&str>(..).map_err(fault)? {
        let (name, value) = entry.map_err(fault)?;
        let record = decode_record(name.value(), value.value())?;
        expected.bytes += ranges::size(&record.local());
        let holes = record.retention.holes();
        if !holes.is_empty() {
            expected.holes.insert(record.id, holes);
        }
    }
    Ok(expected)
}

/// The stream id at the beginning of a key.
fn stream_id(key: &[u8]) -> u64 {
    key.first_chunk().map_or(0, |id| u64::from_be_bytes(*id))
}

fn put(hash: &mut Xxh3, table: u8, key: &[u8], value: &[u8]) {
    hash.update(&[table]);
    hash.update(&(key.len() as u64).to_le_bytes());
    hash.update(&(value.len() as u64).to_le_bytes());
    hash.update(key);
    hash.update(value);
}

fn rows(transaction: &ReadTransaction, hash: &mut Xxh3) -> Result<(), StorageError> {
    let expected = expected_rows(transaction)?;
    let mut bytes = 0;
    let mut stream: Option<StreamHasher> = None;
    let mut decoded = Ok(());
    live_rows::visit(transaction, None, &mut |key, value| {
        let id = stream_id(key);
        if let Some(previous) = stream.take_if(|stream| stream.id != id) {
            previous.end(hash);
        }
        let stream = stream.get_or_insert_with(|| StreamHasher::begin(id));
        let mut add = |row: &RowRef<'_>| {
            stream.add(row);
            bytes += row.end() - row.start;
        };
        decoded = decode_row(key, value).map(|row| match expected.holes.get(&id) {
            Some(holes) if row.overlaps(holes) => {
                for part in row.without(holes) {
                    add(&part.as_ref());
                }
            }
            _ => add(&row),
        });
        continue_if(decoded.is_ok())
    })?;
    decoded?;
    if let Some(last) = stream {
        last.end(hash);
    }
    // A row's checksum covers its key, so damage can take rows away, but cannot add any.
    if bytes < expected.bytes {
        let missing = expected.bytes - bytes;
        return Err(StorageError::Damaged(format!("{missing} bytes of payload are missing")));
    }
    Ok(())
}

/// Hashes one stream's bytes, and where its messages end.
struct StreamHasher {
    id: u64,
    /// Position after the last row.
    next: Option<u64>,
    bytes: Xxh3,
    marks: Xxh3,
}

impl StreamHasher {
    fn begin(id: u64) -> Self {
        Self {
            id,
            next: None,
            bytes: Xxh3::new(),
            marks: Xxh3::new(),
        }
    }

    fn add(&mut self, row: &RowRef<'_>) {
        if self.next != Some(row.start) {
            self.mark(b's', row.start);
        }
        let mut end = row.start;
        for length in &row.lengths {
            end += u64::from(*length);
            self.mark(b'e', end);
        }
        self.bytes.update(row.payload.as_slice());
        self.next = Some(row.end());
    }

    fn mark(&mut self, kind: u8, position: u64) {
        self.marks.update(&[kind]);
        self.marks.update(&position.to_le_bytes());
    }

    fn end(self, hash: &mut Xxh3) {
        if self.next.is_none() {
            return;
        }
        let mut value = [0; 32];
        value[..16].copy_from_slice(&self.bytes.digest128().to_le_bytes());
        value[16..].copy_from_slice(&self.marks.digest128().to_le_bytes());
        put(hash, ROWS_TABLE, &self.id.to_be_bytes(), &value);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use weir_protocol::{Append, ContentType, Create, Lifetime, Payload, StreamName, Timestamp};

    use crate::backends::redb::{RedbOptions, RedbStorage};
    use crate::contract::{Maintenance as _, Queries as _, Storage as _};
    use crate::types::command::{self, Batch, Command};

    fn open(dir: &tempfile::TempDir, name: &str) -> RedbStorage {
        RedbStorage::open(&RedbOptions {
            path: dir.path().join(name),
            cache_bytes: 1 << 20,
            waits_for_space: false,
        })
        .unwrap()
    }

    fn digest(storage: &RedbStorage) -> u128 {
        storage.replica().unwrap().export().unwrap().digest().unwrap()
    }

    fn create(name: &str) -> Command {
        let create = Create {
            content_type: Some(ContentType::parse("text/plain").unwrap()),
            lifetime: Lifetime::Forever,
            payload: Payload::empty(),
            closed: false,
            fork: None,
        };
        command::Create::new(StreamName::new(name).unwrap(), create).into()
    }

    fn append(name: &str, text: &str) -> Command {
        let append = Append {
            content_type: Some(ContentType::parse("text/plain").unwrap()),
            payload: Payload::single(Bytes::copy_from_slice(text.as_bytes())).unwrap(),
            close: false,
            stream_seq: None,
            producer: None,
        };
        command::Append::new(StreamName::new(name).unwrap(), append).into()
    }

    /// Applies `ops` in batches of `size`.
    fn apply(storage: &RedbStorage, ops: &[Command], size: usize) {
        for ops in ops.chunks(size) {
            let batch = Batch {
                applied: Some(Bytes::copy_from_slice(&size.to_le_bytes())),
                ..Batch::of(ops.to_vec(), Timestamp::from_millis(1).into())
            };
            storage.apply(batch).unwrap();
            // An export flushes, so every batch gets rows of its own.
            storage.replica().unwrap().export().unwrap();
        }
    }

    #[test]
    fn digest_ignores_row_boundaries_and_garbage() {
        let dir = tempfile::tempdir().unwrap();
        let one = open(&dir, "one");
        let many = open(&dir, "many");
        let mut ops = vec![create("kept"), create("deleted")];
        for number in 0..300 {
            ops.push(append("kept", &format!("message {number}")));
            ops.push(append("deleted", &"x".repeat(number + 1)));
        }
        ops.push(command::Delete::new(StreamName::new("deleted").unwrap()).into());
        apply(&one, &ops, 1);
        apply(&many, &ops, ops.len());
        let digest_of_one = digest(&one);
        assert_eq!(digest_of_one, digest(&many));
        let stored = |storage: &RedbStorage| {
            let export = storage.replica().unwrap().export().unwrap();
            export.piece(&Bytes::new(), usize::MAX).unwrap().0
        };
        let before = stored(&one);
        while one.maintain().unwrap() {}
        assert!(stored(&one).len() < before.len() / 2, "there was nothing to do");
        assert_eq!(digest(&one), digest_of_one);
    }

    #[test]
    fn digest_differs_for_different_content() {
        let dir = tempfile::tempdir().unwrap();
        let histories: [&[Command]; 7] = [
            &[],
            &[create("a")],
            &[create("b")],
            &[create("a"), append("a", "xy")],
            &[create("a"), append("a", "x"), append("a", "y")],
            &[create("a"), append("a", "xz")],
            &[
                create("a"),
                create("b"),
                command::Delete::new(StreamName::new("b").unwrap()).into(),
            ],
        ];
        let digests = histories.iter().enumerate().map(|(number, ops)| {
            let storage = open(&dir, &number.to_string());
            apply(&storage, ops, 1);
            digest(&storage)
        });
        let digests: std::collections::BTreeSet<u128> = digests.collect();
        assert_eq!(digests.len(), histories.len());
    }
}
