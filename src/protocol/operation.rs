//! Requests and results of all operations. Their errors are in [`crate::failure`].

use bytes::Bytes;

use crate::content_type::ContentType;
use crate::etag::{ETag, Incarnation, Reach};
use crate::history::History;
use crate::lifetime::Lifetime;
use crate::name::StreamName;
use crate::offset::{Offset, ReadFrom};
use crate::payload::Payload;
use crate::producer::{ProducerAck, ProducerHeaders};
use crate::stream_seq::StreamSeq;
use crate::time::Timestamp;

/// Creates a stream or a fork (PUT; protocol sections 4.2 and 5.1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Create {
    /// `None` if the client named none. Then a fork inherits its source's type, and any other stream is
    /// `application/octet-stream`.
    pub content_type: Option<ContentType>,
    /// The requested lifetime. A fork without one inherits its source's.
    pub lifetime: Lifetime,
    /// The first messages, framed for the content type. A fork's come after the inherited ones.
    pub payload: Payload,
    /// Whether the stream is created closed.
    pub closed: bool,
    /// Present if the stream is a fork.
    pub fork: Option<ForkRequest>,
}

/// Where a fork leaves its source (protocol section 4.2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkRequest {
    /// The source's name.
    pub source: StreamName,
    /// `Stream-Fork-Offset`; `None` means the source's tail.
    pub offset: Option<Offset>,
    /// `Stream-Fork-Sub-Offset`, in messages of a JSON stream or bytes of any other. It is above 0 only with `offset`.
    pub sub_offset: u64,
}

/// Whether a create made a new stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CreateStreamResult {
    /// The stream is new (201).
    Created,
    /// A stream with this configuration existed (200). A body was not stored again.
    AlreadyExists,
}

/// The result of a create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Created {
    /// Whether the stream is new.
    pub status: CreateStreamResult,
    /// The stream's type: requested, inherited or the default.
    pub content_type: ContentType,
    /// The tail.
    pub next_offset: Offset,
    /// Whether the stream is closed.
    pub closed: bool,
}

/// Appends, closes, or does both atomically (POST; protocol sections 5.2 and 5.3).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    /// The body's type. Required with a payload, and ignored without one.
    pub content_type: Option<ContentType>,
    /// The messages, framed for that type. Empty only with `close`, and in a keep-alive.
    pub payload: Payload,
    /// Whether to close the stream after the append.
    pub close: bool,
    /// `Stream-Seq`.
    pub stream_seq: Option<StreamSeq>,
    /// The producer headers.
    pub producer: Option<ProducerHeaders>,
}

impl Append {
    /// A close without messages.
    #[must_use]
    pub fn close() -> Self {
        Self {
            content_type: None,
            payload: Payload::empty(),
            close: true,
            stream_seq: None,
            producer: None,
        }
    }

    /// Whether it only restarts the stream's writer timeout.
    #[must_use]
    pub fn is_keep_alive(&self) -> bool {
        self.payload.is_empty() && !self.close && self.stream_seq.is_none() && self.producer.is_none()
    }
}

/// The result of an append or close.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// The tail after the write.
    pub next_offset: Offset,
    /// Whether the stream is closed.
    pub closed: bool,
    /// Present if the request had producer headers.
    pub producer: Option<ProducerAck>,
}

/// The consistency of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before the read began.
    #[default]
    Linearizable,
    /// The read sees a prefix of the stream. On the same node, that never becomes shorter.
    Eventual,
}

/// Reads stored messages (GET; protocol section 5.6).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Read {
    /// Where to start.
    pub from: ReadFrom,
    /// The most stored bytes to return. If there is data, the result has at least one whole message.
    pub max_bytes: u64,
    /// The read's consistency.
    pub consistency: Consistency,
    /// Whether this read renews the stream's TTL.
    pub renews: bool,
}

impl Read {
    /// As `max_bytes`, makes a read find a message boundary: it may start inside a message of any content type, JSON
    /// included, and returns the rest of that message.
    pub const TO_BOUNDARY: u64 = 0;
}

/// Consecutive whole messages in their stored form. If a read of a byte stream starts inside a message, the first one
/// lacks its beginning.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Run {
    /// The stored bytes of all messages.
    pub payload: Bytes,
    /// The stored length of each message.
    pub lengths: Vec<u32>,
}

impl Run {
    /// The stored messages, one by one. A JSON message ends with its framing comma.
    pub fn messages(&self) -> impl Iterator<Item = Bytes> + '_ {
        let mut at = 0_usize;
        self.lengths.iter().map(move |length| {
            let end = at.saturating_add(*length as usize).min(self.payload.len());
            let message = self.payload.slice(at..end);
            at = end;
            message
        })
    }
}

/// The result of a read: a consistent snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadResult {
    /// The stream's incarnation.
    pub incarnation: Incarnation,
    /// The tags of its offsets.
    pub history: History,
    /// The stream's type.
    pub content_type: ContentType,
    /// Where the result starts.
    pub start: Offset,
    /// The messages, in order.
    pub runs: Vec<Run>,
    /// The offset of the next read.
    pub next_offset: Offset,
    /// Whether the result reaches the tail.
    pub at_tail: bool,
    /// Whether the stream is closed, at its tail and not necessarily at `next_offset`.
    pub closed: bool,
    /// When a stream with a TTL expires unless it is renewed.
    pub ttl_deadline: Option<Timestamp>,
}

impl ReadResult {
    /// Whether the result has no messages.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.iter().all(|run| run.lengths.is_empty())
    }

    /// The stored size of the messages, in bytes.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.runs.iter().map(|run| run.payload.len() as u64).sum()
    }

    /// Whether the result ends at the end of a closed stream.
    #[must_use]
    pub fn at_end(&self) -> bool {
        self.at_tail && self.closed
    }

    /// The result's entity tag.
    #[must_use]
    pub fn etag(&self) -> ETag {
        ETag {
            incarnation: self.incarnation,
            start: self.start,
            end: self.next_offset,
            reach: match (self.at_tail, self.closed) {
                (false, _) => Reach::Partial,
                (true, false) => Reach::Tail,
                (true, true) => Reach::End,
            },
        }
    }

    /// The messages, one by one. Those of a JSON stream come without the commas that are stored with them.
    pub fn messages(&self) -> impl Iterator<Item = Bytes> + '_ {
        let is_json = self.content_type.is_json();
        let stored = self.runs.iter().flat_map(Run::messages);
        // Earlier releases of the library also stored messages without one.
        stored.map(move |message| match message.strip_suffix(b",") {
            Some(value) if is_json => message.slice_ref(value),
            _ => message,
        })
    }

    /// The stored bytes as chunks.
    #[must_use]
    pub fn into_chunks(self) -> Vec<Bytes> {
        self.runs.into_iter().map(|run| run.payload).collect()
    }
}

/// A stream's metadata (HEAD; protocol section 5.5).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamMetadata {
    /// The stream's incarnation.
    pub incarnation: Incarnation,
    /// The tags of its offsets.
    pub history: History,
    /// The stream's content type.
    pub content_type: ContentType,
    /// The configured lifetime, not the remaining one.
    pub lifetime: Lifetime,
    /// The tail.
    pub next_offset: Offset,
    /// Whether the stream is closed.
    pub closed: bool,
    /// Stored bytes, without inherited and trimmed ones. Each JSON message counts one more byte, for its comma.
    pub total_bytes: u64,
    /// Number of messages, with trimmed ones and without inherited ones.
    pub message_count: u64,
    /// The time of the last write.
    pub updated_at: Timestamp,
    /// When the stream expires unless it is renewed.
    pub expires_at: Option<Timestamp>,
    /// A fork's source, and the offset at which the fork left it.
    pub fork: Option<(StreamName, Offset)>,
}

impl StreamMetadata {
    /// When the stream was created.
    #[must_use]
    pub fn created_at(&self) -> Timestamp {
        self.incarnation.created_at
    }
}

/// Requests one page of the list of streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListRequest {
    /// Only names with this prefix.
    pub prefix: String,
    /// Only names after this one.
    pub after: Option<String>,
    /// The largest number of streams to return.
    pub limit: usize,
    /// Whether to return expired streams that are not removed yet. A wrong clock may have ended them.
    pub with_expired: bool,
}

/// One entry of the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamSummary {
    /// The stream's name.
    pub name: StreamName,
    /// The stream's metadata.
    pub metadata: StreamMetadata,
}

/// One page of streams, ordered by name, without expired and deleted ones.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ListPage {
    /// The streams.
    pub streams: Vec<StreamSummary>,
    /// Whether more streams follow.
    pub more: bool,
}
