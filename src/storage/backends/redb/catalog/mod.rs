//! The records of an export, for backups that store the payload apart from the rest, which is the *catalog*.
//!
//! | file | contents |
//! |---|---|
//! | `stream` | what a backup needs to know of a stream's record |
//! | `piece` | consecutive bytes of a stream, from rows or from the cold tier |
//! | `import` | turns a catalog and its pieces into an export again |
//!
//! A catalog is the same on all replicas, and says nothing about objects. So it does not change when those are rewritten.

mod import;
mod piece;
mod stream;

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use weir_protocol::StreamName;

pub use self::import::{Assembled, Assembler};
pub use self::piece::Piece;
pub use self::stream::Stream;
pub use super::chunk::Record;
use super::chunk::{self, ENTRIES_TABLE, GARBAGE_TABLE, META_TABLE, ROWS_TABLE, STREAMS_TABLE, malformed, text};
use super::tables::{APPLIED_KEY, OWNERSHIP_KEY, decode_entry, decode_record, encode_entry};
use crate::features::retention::PolicyState;
use crate::features::retention::key::is_of_policy;
use crate::features::split::Ownership;
use crate::features::tier::{Extent, Key, State};
use crate::types::entry;
use crate::types::error::StorageError;
pub use crate::types::ranges::{normalized, size, without};

/// In a difference between two catalogs, this bit of the table marks a record that the later one lacks.
const REMOVED: u8 = 0x80;

/// The content of a record, as far as backups need it.
#[derive(Debug)]
pub enum Content {
    /// The slots that the store owns.
    Ownership(Ownership),
    /// See [`crate::command::Batch::applied`].
    Applied(Bytes),
    /// A stream's record.
    Stream(Box<Stream>),
    /// A row.
    Piece(Piece),
    /// An extent of the cold tier.
    Extent(Extent),
    /// An extent whose block the bucket has lost.
    LostExtent(Extent),
    /// Anything else.
    Other,
}

impl Record {
    /// Takes the next record off a chunk.
    pub fn take(chunk: &mut Bytes) -> Result<Option<Self>, StorageError> {
        chunk::take(chunk)
    }

    /// Adds it to a chunk.
    pub fn put(&self, chunk: &mut BytesMut) {
        chunk::put(chunk, self.table, &self.key, &self.value);
    }

    /// The key by which an export is sorted.
    #[must_use]
    pub fn sort_key(&self) -> (u8, &[u8]) {
        (self.table & !REMOVED, &self.key)
    }

    /// The record that removes this one from a catalog.
    #[must_use]
    pub fn removal(&self) -> Self {
        Self {
            table: self.table | REMOVED,
            key: self.key.clone(),
            value: Bytes::new(),
        }
    }

    /// Whether it is a [removal](Self::removal).
    #[must_use]
    pub fn is_removal(&self) -> bool {
        self.table & REMOVED != 0
    }

    /// Whether it only says how far the log is applied, which changes without any change of the streams.
    #[must_use]
    pub fn is_log_position(&self) -> bool {
        self.table == META_TABLE && self.key == APPLIED_KEY.as_bytes()
    }

    /// Whether it sorts after the records of all streams.
    #[must_use]
    pub fn follows_streams(&self) -> bool {
        self.table & !REMOVED > STREAMS_TABLE
    }

    /// The name, if it is a stream's record.
    #[must_use]
    pub fn stream_name(&self) -> Option<&str> {
        if self.table != STREAMS_TABLE {
            return None;
        }
        text(&self.key).ok()
    }

    /// Whether it belongs to the index of the cold tier.
    #[must_use]
    pub fn is_of_tier(&self) -> bool {
        self.table == ENTRIES_TABLE && self.key.starts_with(Key::PREFIX.as_bytes())
    }

    /// The policy, if it is an intact record of one.
    #[must_use]
    pub fn policy(&self) -> Option<PolicyState> {
        if self.table != ENTRIES_TABLE || !is_of_policy(&self.key) {
            return None;
        }
        self.decode_entry().ok()
    }

    /// Verifies its checksum and its format.
    pub fn verify(&self) -> Result<(), StorageError> {
        chunk::verify(self.table, &self.key, &self.value)
    }

    /// What a catalog has of this record of an export.
    pub fn for_catalog(&self) -> Result<Option<Self>, StorageError> {
        if matches!(self.table, ROWS_TABLE | GARBAGE_TABLE) {
            return Ok(None);
        }
        if !self.is_of_tier() {
            return Ok(Some(self.clone()));
        }
        // A recall is the operator's decision. All else about the tier is made anew by a restore.
        if !self.tier_state()?.is_some_and(|state| state.recalls) {
            return Ok(None);
        }
        let state = State {
            recalls: true,
            ..State::default()
        };
        Ok(Some(Self::entry(Key::State.encode(), &state.encode_to_vec())))
    }

    /// Verifies and decodes it.
    pub fn content(&self) -> Result<Content, StorageError> {
        Ok(match self.table {
            META_TABLE if self.key == OWNERSHIP_KEY.as_bytes() => Content::Ownership(entry::decode(&self.value)?),
            META_TABLE if self.is_log_position() => Content::Applied(self.value.clone()),
            STREAMS_TABLE => {
                let name = text(&self.key)?;
                let record = decode_record(name, &self.value)?;
                let name = StreamName::new(name).map_err(|_| malformed())?;
                Content::Stream(Box::new(Stream { name, record }))
            }
            ROWS_TABLE => Content::Piece(Piece::decode(self)?),
            ENTRIES_TABLE if self.key.starts_with(Key::EXTENTS.as_bytes()) => Content::Extent(self.decode_entry()?),
            ENTRIES_TABLE if self.key.starts_with(Key::LOST.as_bytes()) => Content::LostExtent(self.decode_entry()?),
            _ => Content::Other,
        })
    }

    fn entry(key: String, body: &[u8]) -> Self {
        Self {
            table: ENTRIES_TABLE,
            value: encode_entry(&key, body).into(),
            key: key.into(),
        }
    }

    fn decode_entry<M: prost::Message + Default>(&self) -> Result<M, StorageError> {
        entry::decode(&decode_entry(text(&self.key)?, &self.value)?)
    }

    fn tier_state(&self) -> Result<Option<State>, StorageError> {
        if self.is_of_tier() && self.key == Key::State.encode() {
            return self.decode_entry().map(Some);
        }
        Ok(None)
    }
}
