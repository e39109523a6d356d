//! Builds a store from the chunks of an export.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ::redb::WriteTransaction;
use bytes::Bytes;

use super::chunk::{self, ExportVerifier, Needed, malformed, number, pair};
use super::commit::{self, End};
use super::export::by_text;
use super::fault;
use super::files::StoreFiles;
use super::internals::backend;
use super::row_writer::RowWriter;
use super::store::OpenFile;
use super::tables::{self, EXPIRY, FORKS, GARBAGE, OUTBOX, PRODUCERS, ROWS};
use crate::contract::Import;
use crate::types::error::StorageError;

/// Half of redb's cache holds the pages of a transaction. Those that do not fit are written twice, as their checksums come last.
const MAX_CACHE_BYTES: usize = 4 << 20;

/// After this many bytes of chunks, a commit is durable. Only that empties redb's cache, whose pages take no disk space yet, so that
/// a caller who checks the free space would miss them.
const DURABLE_AFTER_BYTES: usize = 512 << 10;

/// A store that is being imported. It is unusable before [`Import::finish`].
pub(super) struct RedbImport {
    /// It comes before the file, so that it is dropped first.
    unfinished: AbandonOnDrop,
    file: OpenFile,
    verifier: ExportVerifier,
    /// The size of the chunks since the last durable commit.
    lazy_bytes: usize,
    path: PathBuf,
    files: Arc<dyn StoreFiles>,
}

/// Keeps redb from writing out its cache when an import is given up, which is often for lack of space.
struct AbandonOnDrop(Arc<backend::Control>);

impl Drop for AbandonOnDrop {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

impl RedbImport {
    /// Begins a store at `path`, and removes an existing file there.
    pub(super) fn begin(path: &Path, cache_bytes: usize, files: Arc<dyn StoreFiles>) -> Result<Self, StorageError> {
        let file = OpenFile::create(&*files, path, cache_bytes.min(MAX_CACHE_BYTES))?;
        Ok(Self {
            unfinished: AbandonOnDrop(Arc::clone(&file.control)),
            file,
            verifier: ExportVerifier::default(),
            lazy_bytes: 0,
            path: path.to_owned(),
            files,
        })
    }
}

impl Import for RedbImport {
    fn put(&mut self, mut piece: Bytes) -> Result<(), StorageError> {
        self.lazy_bytes += piece.len();
        let end = if self.lazy_bytes < DURABLE_AFTER_BYTES {
            End::Lazy
        } else {
            self.lazy_bytes = 0;
            End::Durable
        };
        let transaction = commit::begin(&self.file.database, end)?;
        // It is opened at the first row, when the rules are known.
        let mut writer = None;
        while let Some(record) = chunk::take(&mut piece)? {
            match self.verifier.admit(&record)? {
                Needed::All => insert(&transaction, record.table, &record.key, &record.value)?,
                Needed::Nothing => {}
                Needed::Row { id, row, freed } => {
                    let rows = match &mut writer {
                        Some(rows) => rows,
                        None => writer.insert(RowWriter::open(&transaction, self.verifier.rules)?),
                    };
                    if row.overlaps(&freed) {
                        rows.insert(id, &row.without(&freed))?;
                    } else {
                        rows.insert_encoded(id, &row, &record.value)?;
                    }
                }
            }
        }
        drop(writer);
        self.file.commit(transaction)
    }

    fn finish(self: Box<Self>) -> Result<(), StorageError> {
        self.verifier.finish()?;
        let transaction = commit::begin(&self.file.database, End::Checkpoint)?;
        // Empty tables must exist as well.
        tables::create_all(&transaction)?;
        self.file.commit(transaction)?;
        let Self {
            unfinished,
            file,
            path,
            files,
            ..
        } = *self;
        drop(file);
        drop(unfinished);
        Ok(files.sync(&path)?)
    }
}

fn insert(transaction: &WriteTransaction, table: u8, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
    match table {
        chunk::META_TABLE | chunk::STREAMS_TABLE | chunk::ENTRIES_TABLE => {
            let mut table = transaction.open_table(by_text(table)).map_err(fault)?;
            let key = std::str::from_utf8(key).map_err(|_| malformed())?;
            table.insert(key, value).map_err(fault)?;
        }
        chunk::ROWS_TABLE => {
            let mut table = transaction.open_table(ROWS).map_err(fault)?;
            let key: &[u8; 16] = key.try_into().map_err(|_| malformed())?;
            table.insert(key, value).map_err(fault)?;
        }
        chunk::PRODUCERS_TABLE => {
            let mut table = transaction.open_table(PRODUCERS).map_err(fault)?;
            let (epoch, last_seq) = value.split_at_checked(8).ok_or_else(malformed)?;
            table
                .insert(pair(key)?, (number(epoch)?, number(last_seq)?))
                .map_err(fault)?;
        }
        chunk::FORKS_TABLE | chunk::EXPIRY_TABLE => {
            let definition = if table == chunk::FORKS_TABLE { FORKS } else { EXPIRY };
            let mut table = transaction.open_table(definition).map_err(fault)?;
            table.insert(pair(key)?, ()).map_err(fault)?;
        }
        chunk::GARBAGE_TABLE => {
            let mut table = transaction.open_table(GARBAGE).map_err(fault)?;
            table.insert(number(key)?, ()).map_err(fault)?;
        }
        chunk::OUTBOX_TABLE => {
            let mut table = transaction.open_table(OUTBOX).map_err(fault)?;
            table.insert(number(key)?, value).map_err(fault)?;
        }
        _ => return Err(malformed()),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;
    use std::path::Path;

    use bytes::Bytes;
    use weir_protocol::{ContentType, Create, Lifetime, Payload, StreamName, Timestamp};

    use crate::backends::redb::{RedbOptions, RedbStorage};
    use crate::contract::Import;
    use crate::contract::{Queries as _, Storage as _};
    use crate::types::command::{self, Batch};

    /// Puts all chunks of a store of 8 MiB into the file `copy`, with a cache that could hold them.
    fn unfinished_import(dir: &Path) -> Box<dyn Import> {
        let options = |name: &str| RedbOptions {
            path: dir.join(name),
            cache_bytes: 128 << 20,
            waits_for_space: true,
        };
        let source = RedbStorage::open(&options("source")).unwrap();
        let create = Create {
            content_type: Some(ContentType::parse("text/plain").unwrap()),
            lifetime: Lifetime::Forever,
            payload: Payload::single(vec![b'x'; 8 << 20].into()).unwrap(),
            closed: false,
            fork: None,
        };
        let name = StreamName::new("a").unwrap();
        let now = Timestamp::from_millis(1).into();
        source
            .apply(Batch {
                durable: true,
                ..Batch::of([command::Create::new(name, create)], now)
            })
            .unwrap();
        let export = source.replica().unwrap().export().unwrap();
        let mut import = RedbStorage::import(&options("copy")).unwrap();
        let mut next = Some(Bytes::new());
        while let Some(cursor) = next {
            let piece;
            (piece, next) = export.piece(&cursor, 1 << 20).unwrap();
            import.put(piece).unwrap();
        }
        import
    }

    #[test]
    fn chunks_take_their_disk_space_before_finish() {
        let dir = tempfile::tempdir().unwrap();
        let disk_bytes = || dir.path().join("copy").metadata().unwrap().blocks() * 512;
        let import = unfinished_import(dir.path());
        let before = disk_bytes();
        import.finish().unwrap();
        let after = disk_bytes();
        assert!(after < before + (2 << 20), "from {before} to {after} bytes");
    }

    #[test]
    fn dropped_import_writes_nothing_more() {
        let dir = tempfile::tempdir().unwrap();
        let content = || std::fs::read(dir.path().join("copy")).unwrap();
        let import = unfinished_import(dir.path());
        let before = content();
        drop(import);
        let is_unchanged = content() == before;
        assert!(is_unchanged);
    }
}
