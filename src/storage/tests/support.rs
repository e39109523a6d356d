//! Stores for tests, and helpers that create commands.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use tempfile::TempDir;
use weir_protocol::{
    Append, AppendError, Appended, ContentType, Create, CreateError, CreateStreamResult, Created, Fault, ForkRequest,
    Lifetime, Offset, Payload, ProducerHeaders, ReadError, ReadFrom, ReadResult, StreamName, StreamSeq, Timestamp,
    WriteResult,
};
use weir_storage::command::{self, Applied, Batch, Command, Operation};
use weir_storage::contract::Replication;
use weir_storage::features::tier::Blocks;
use weir_storage::{
    FileOptions, FileStorage, MemoryStorage, Moment, RedbOptions, RedbStorage, ScrubCursor, Storage, StorageError,
};
use xxhash_rust::xxh3::xxh3_128;

use crate::commands;

/// The backends. All pass the same tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Memory,
    File,
    Redb,
    Example,
}

impl Kind {
    pub(crate) fn is_persistent(self) -> bool {
        matches!(self, Self::File | Self::Redb)
    }

    pub(crate) fn open(self, dir: &Path) -> Result<Arc<dyn Storage>, StorageError> {
        Ok(match self {
            Self::Memory => Arc::new(MemoryStorage::new()),
            Self::Example => Arc::new(crate::example_backend::MapStorage::default()),
            Self::File => Arc::new(FileStorage::open(&FileOptions { dir: dir.to_owned() })?),
            Self::Redb => Arc::new(RedbStorage::open(&RedbOptions {
                path: dir.join("store.redb"),
                cache_bytes: 16 << 20,
                waits_for_space: false,
            })?),
        })
    }
}

/// A store with a directory and clocks of its own.
pub(crate) struct Store {
    pub(crate) kind: Kind,
    pub(crate) dir: TempDir,
    storage: Option<Arc<dyn Storage>>,
    pub(crate) now: Timestamp,
    /// How far the wall clock is ahead of the steady clock, in milliseconds.
    pub(crate) wall_ahead: i64,
    /// How far the time that has certainly passed is behind the wall clock, in milliseconds.
    pub(crate) doubt_ms: u64,
}

/// The time at which every test begins.
pub(crate) const BEGIN: Timestamp = Timestamp::from_millis(1_700_000_000_000);

/// A limit that no read reaches.
pub(crate) const ALL: u64 = u64::MAX;

impl Store {
    pub(crate) fn new(kind: Kind) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let storage = kind.open(dir.path()).unwrap();
        Self {
            kind,
            dir,
            storage: Some(storage),
            now: BEGIN,
            wall_ahead: 0,
            doubt_ms: 0,
        }
    }

    pub(crate) fn storage(&self) -> &Arc<dyn Storage> {
        self.storage.as_ref().unwrap()
    }

    pub(crate) fn replica(&self) -> &dyn Replication {
        self.storage().replica().unwrap()
    }

    /// Makes a checkpoint, closes the store and opens it again, if the backend is persistent.
    pub(crate) fn reopen(&mut self) {
        if self.kind.is_persistent() {
            self.storage().checkpoint().unwrap();
            self.storage = None;
            self.open();
        }
    }

    pub(crate) fn open(&mut self) {
        let storage = self.kind.open(self.dir.path()).unwrap();
        self.storage = Some(storage);
    }

    pub(crate) fn close(&mut self) {
        self.storage = None;
    }

    /// All files with their content, in order. Empty for the memory backend.
    pub(crate) fn files(&self) -> Vec<(String, Vec<u8>)> {
        let mut files = Vec::new();
        let mut dirs = vec![self.dir.path().to_owned()];
        while let Some(dir) = dirs.pop() {
            for entry in std::fs::read_dir(dir).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    dirs.push(path);
                } else {
                    let bytes = std::fs::read(&path).unwrap();
                    files.push((path.strip_prefix(&self.dir).unwrap().display().to_string(), bytes));
                }
            }
        }
        files.sort();
        files
    }

    pub(crate) fn at(&self) -> Moment {
        let wall_ms = self.now.as_millis().saturating_add_signed(self.wall_ahead);
        Moment {
            steady: self.now,
            wall: Timestamp::from_millis(wall_ms),
            settled: Timestamp::from_millis(wall_ms.saturating_sub(self.doubt_ms)),
        }
    }

    pub(crate) fn pass_seconds(&mut self, seconds: u64) {
        self.now = self.now.plus_seconds(seconds);
    }

    /// Applies a write by the rules that the store has. The contract's methods would raise those to the newest.
    fn write<T, E: From<Fault>>(&self, write: impl Operation<Output = WriteResult<T, E>>) -> Result<T, E> {
        Ok(self.run(write).map_err(command::unconditional)?.result)
    }

    /// Applies one operation, durably.
    pub(crate) fn run<O: Operation>(&self, operation: O) -> O::Output {
        let applied = self.storage().apply(self.batch(vec![operation.into()]));
        O::output(
            applied
                .map(|mut applied| applied.replies.remove(0))
                .map_err(Fault::from),
        )
    }

    pub(crate) fn create(&self, name: &str, create: Create) -> Result<Created, CreateError> {
        self.write(command::Create::new(self::name(name), create))
    }

    /// Creates a stream that must not exist yet.
    pub(crate) fn created(&self, name: &str, create: Create) -> Created {
        let created = self.create(name, create).unwrap();
        assert_eq!(created.status, CreateStreamResult::Created);
        created
    }

    pub(crate) fn append(&self, name: &str, append: Append) -> Result<Appended, AppendError> {
        self.write(command::Append::new(self::name(name), append))
    }

    pub(crate) fn close_stream(&self, name: &str) -> Result<Appended, AppendError> {
        self.append(name, Append::close())
    }

    pub(crate) fn delete(&self, name: &str) -> Result<(), weir_protocol::DeleteError> {
        self.write(command::Delete::new(self::name(name)))
    }

    pub(crate) fn head(&self, name: &str) -> Result<weir_protocol::StreamMetadata, weir_protocol::HeadError> {
        head(&**self.storage(), &self::name(name), self.at())
    }

    pub(crate) fn read(&self, name: &str, from: ReadFrom, max_bytes: u64) -> Result<ReadResult, ReadError> {
        read(&**self.storage(), &self::name(name), from, max_bytes, self.at())
    }

    /// All messages of a stream, as text.
    pub(crate) fn texts(&self, name: &str) -> Vec<String> {
        let result = self.read(name, ReadFrom::Start, ALL).unwrap();
        assert!(result.at_tail);
        texts(&result)
    }

    pub(crate) fn apply(&self, ops: Vec<Command>) -> Applied {
        self.storage().apply(self.batch(ops)).unwrap()
    }

    pub(crate) fn batch(&self, ops: Vec<Command>) -> Batch {
        Batch {
            durable: true,
            ..Batch::of(ops, self.at())
        }
    }

    /// Runs housekeeping until nothing is left to do.
    pub(crate) fn maintain(&self) {
        while self.storage().maintain().unwrap() {}
    }
}

/// A stream's metadata, without Weir's extensions.
pub(crate) fn head(
    storage: &dyn Storage,
    name: &StreamName,
    now: Moment,
) -> Result<weir_protocol::StreamMetadata, weir_protocol::HeadError> {
    Ok(storage.head(name, now)?.value)
}

/// Reads as a node does. [`Storage::read`] would renew a TTL.
pub(crate) fn read(
    storage: &dyn Storage,
    name: &StreamName,
    from: ReadFrom,
    max_bytes: u64,
    now: Moment,
) -> Result<ReadResult, ReadError> {
    Ok(storage
        .read_tiered(name, from, max_bytes, now, &Blocks::default())?
        .value)
}

/// Scrubs a store. Neither that nor anything before may have found damage.
pub(crate) fn assert_healthy(storage: &dyn Storage) {
    let mut cursor = ScrubCursor::default();
    while !cursor.is_done() {
        assert_eq!(storage.scrub(&mut cursor, 100_000).unwrap().damage, []);
    }
    assert_eq!(storage.damage(), None);
}

/// Creates and deletes streams, so that the next ones have ids as in a store that has been in use.
pub(crate) fn past_streams() -> impl Iterator<Item = Command> {
    (0..30).flat_map(|_| {
        [
            commands::create(name("past"), text_stream()),
            commands::delete(name("past")),
        ]
    })
}

/// Messages as text.
pub(crate) fn texts(result: &ReadResult) -> Vec<String> {
    let messages = result.runs.iter().flat_map(|run| run.messages().collect::<Vec<_>>());
    messages
        .map(|message| String::from_utf8(message.to_vec()).unwrap())
        .collect()
}

pub(crate) fn name(name: &str) -> StreamName {
    StreamName::new(name).unwrap()
}

pub(crate) fn offset(position: u64) -> Offset {
    Offset::new(position).unwrap()
}

pub(crate) fn at(position: u64) -> ReadFrom {
    ReadFrom::At(offset(position))
}

pub(crate) fn content_type(text: &str) -> ContentType {
    ContentType::parse(text).unwrap()
}

/// Text that is stored without compression.
pub(crate) fn noise(bytes: usize) -> String {
    let random = (0_u64..).flat_map(|number| xxh3_128(&number.to_le_bytes()).to_le_bytes());
    random.take(bytes).map(|byte| char::from(b'0' + byte % 64)).collect()
}

/// One message of a byte stream.
pub(crate) fn message(text: &str) -> Payload {
    Payload::single(Bytes::copy_from_slice(text.as_bytes())).unwrap()
}

/// JSON messages in the stored format.
pub(crate) fn json_messages(texts: &[&str]) -> Payload {
    let framed: String = texts.iter().map(|text| format!("{text},")).collect();
    let lengths = texts
        .iter()
        .map(|text| u32::try_from(text.len() + 1).unwrap())
        .collect();
    Payload::from_parts(framed.into(), lengths).unwrap()
}

pub(crate) fn text_stream() -> Create {
    stream("text/plain")
}

pub(crate) fn json_stream() -> Create {
    stream("application/json")
}

pub(crate) fn stream(content_type: &str) -> Create {
    Create {
        content_type: Some(self::content_type(content_type)),
        lifetime: Lifetime::Forever,
        payload: Payload::empty(),
        closed: false,
        fork: None,
    }
}

pub(crate) fn fork(source: &str, offset: Option<u64>, sub_offset: u64) -> Create {
    Create {
        content_type: None,
        fork: Some(ForkRequest {
            source: name(source),
            offset: offset.map(self::offset),
            sub_offset,
        }),
        ..text_stream()
    }
}

/// Methods that change a create.
pub(crate) trait CreateWords {
    fn with(self, payload: Payload) -> Self;
    fn lasting(self, lifetime: Lifetime) -> Self;
    fn closed(self) -> Self;
}

impl CreateWords for Create {
    fn with(mut self, payload: Payload) -> Self {
        self.payload = payload;
        self
    }

    fn lasting(mut self, lifetime: Lifetime) -> Self {
        self.lifetime = lifetime;
        self
    }

    fn closed(mut self) -> Self {
        self.closed = true;
        self
    }
}

/// An append of one message to a text stream.
pub(crate) fn text(text: &str) -> Append {
    append("text/plain", message(text))
}

pub(crate) fn json(texts: &[&str]) -> Append {
    append("application/json", json_messages(texts))
}

pub(crate) fn append(content_type: &str, payload: Payload) -> Append {
    Append {
        content_type: Some(self::content_type(content_type)),
        payload,
        close: false,
        stream_seq: None,
        producer: None,
    }
}

/// Methods that change an append.
pub(crate) trait AppendWords {
    fn closing(self) -> Self;
    fn seq(self, seq: &str) -> Self;
    fn by(self, id: &str, epoch: u64, seq: u64) -> Self;
}

impl AppendWords for Append {
    fn closing(mut self) -> Self {
        self.close = true;
        self
    }

    fn seq(mut self, seq: &str) -> Self {
        self.stream_seq = Some(StreamSeq::new(seq).unwrap());
        self
    }

    fn by(mut self, id: &str, epoch: u64, seq: u64) -> Self {
        self.producer = Some(ProducerHeaders {
            id: id.into(),
            epoch,
            seq,
        });
        self
    }
}
