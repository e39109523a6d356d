//! Imports: writes of any size, which arrive in parts and become visible all at once.

use crate::{ContentType, History, Incarnation, Lifetime, Offset, Payload, Retention};

/// The URL path below which a stream's name takes the parts of an import.
pub const IMPORT_ROOT: &str = "/v1/import";

/// The longest id of an import, in bytes.
pub const MAX_ID_BYTES: usize = 128;

/// One request of an import. Each part describes the whole import, so that any repetition can continue it.
#[derive(Debug, Clone)]
pub struct Part {
    /// Names the source of the bytes. Parts with the same id and start belong to one import.
    pub id: String,
    /// Where the import begins. A new stream is trimmed up to there.
    pub start: Offset,
    /// The existing stream to complete; `None` to create one.
    pub incarnation: Option<Incarnation>,
    /// The history of the source, if its offsets are to stay valid.
    pub history: Option<History>,
    /// The stream's type.
    pub content_type: ContentType,
    /// A new stream's lifetime.
    pub lifetime: Lifetime,
    /// A new stream's limits.
    pub retention: Retention,
    /// A new stream's writer timeout, in seconds.
    pub writer_timeout: Option<u64>,
    /// Where this part begins.
    pub offset: Offset,
    /// This part's messages.
    pub payload: Payload,
    /// Whether the stream's snapshot begins with this part.
    pub is_snapshot: bool,
    /// Whether this part finishes the import.
    pub is_last: bool,
    /// Whether the finished stream is closed.
    pub close: bool,
}

impl Part {
    /// An empty first part of a new stream without limits.
    #[must_use]
    pub fn new(id: String, start: Offset, content_type: ContentType) -> Self {
        Self {
            id,
            start,
            incarnation: None,
            history: None,
            content_type,
            lifetime: Lifetime::Forever,
            retention: Retention::default(),
            writer_timeout: None,
            offset: start,
            payload: Payload::empty(),
            is_snapshot: false,
            is_last: false,
            close: false,
        }
    }
}

/// Where an import stands after a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Imported {
    /// Where the stored parts end. A part that begins anywhere else is ignored.
    pub next_offset: Offset,
    /// Whether this part has finished the import.
    pub is_finished: bool,
}

impl Imported {
    /// An import that ends at `next_offset`.
    #[must_use]
    pub fn new(next_offset: Offset, is_finished: bool) -> Self {
        Self {
            next_offset,
            is_finished,
        }
    }
}
