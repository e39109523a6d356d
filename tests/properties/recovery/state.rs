//! Everything that clients can see of a store.

use bytes::Bytes;
use weir_protocol::{Fault, HeadError, ReadError, ReadFrom, StreamMetadata, StreamName, Timestamp};
use weir_storage::features::tier::Blocks;
use weir_storage::{Storage, StorageError};

/// The time at which every store is read. It is later than all events, so that two results can be compared.
pub(super) const LOOK_AT: Timestamp = Timestamp::from_millis(2_000_000_000_000);

/// Reads in chunks, as a client would.
const READ_BYTES: u64 = 64 * 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct State {
    pub(super) applied: Result<Option<Bytes>, StorageError>,
    pub(super) streams: Vec<StreamState>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StreamState {
    head: Result<StreamMetadata, HeadError>,
    content: Result<Content, ReadError>,
}

#[derive(Clone, PartialEq, Eq)]
struct Content {
    bytes: Vec<u8>,
    /// The stored length of every message.
    lengths: Vec<u32>,
    /// Whether every read continued where the previous one ended, up to the tail.
    is_sound: bool,
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (bytes, sum) = (self.bytes.len(), crc32c::crc32c(&self.bytes));
        write!(f, "{bytes} bytes, checksum {sum:08x}, messages of {:?}", self.lengths)
    }
}

impl State {
    pub(super) fn of(store: &dyn Storage, names: &[StreamName]) -> Self {
        let streams = names.iter().map(|name| StreamState {
            head: store.head(name, LOOK_AT.into()).map(|head| head.value),
            content: content(store, name),
        });
        Self {
            applied: store.applied(),
            streams: streams.collect(),
        }
    }

    /// Whether every stream can be read up to its tail.
    pub(super) fn is_sound(&self) -> bool {
        let mut contents = self.streams.iter().filter_map(|stream| stream.content.as_ref().ok());
        contents.all(|content| content.is_sound)
    }

    /// Whether every stream has the state that it had in one of `states`, except for streams reported as damaged.
    pub(super) fn is_made_of(&self, states: &[Self]) -> bool {
        self.streams.iter().enumerate().all(|(index, found)| {
            let was = states.iter().filter_map(|state| state.streams.get(index));
            was.into_iter().any(|was| found.agrees_with(was))
        })
    }
}

impl StreamState {
    fn agrees_with(&self, was: &Self) -> bool {
        let head_fails = matches!(self.head, Err(HeadError::Fault(Fault::Storage(_))));
        let content_fails = matches!(self.content, Err(ReadError::Fault(Fault::Storage(_))));
        (head_fails || self.head == was.head) && (content_fails || self.content == was.content)
    }
}

fn content(store: &dyn Storage, name: &StreamName) -> Result<Content, ReadError> {
    let mut content = Content {
        bytes: Vec::new(),
        lengths: Vec::new(),
        is_sound: true,
    };
    let mut from = ReadFrom::Start;
    loop {
        // `Storage::read` would renew a TTL, and so change the state.
        let result = store.read_tiered(name, from, READ_BYTES, LOOK_AT.into(), &Blocks::default())?;
        for run in &result.runs {
            content.bytes.extend_from_slice(&run.payload);
            content.lengths.extend_from_slice(&run.lengths);
        }
        let moved = result.next_offset > result.start;
        let adds_up = result.next_offset.position() == content.bytes.len() as u64;
        content.is_sound &= adds_up && (moved || result.at_tail);
        if result.at_tail || !moved {
            return Ok(content);
        }
        from = ReadFrom::At(result.next_offset);
    }
}
