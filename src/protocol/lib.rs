//! The types and rules of the Durable Streams protocol. They are pure: no I/O, no clock, no randomness.
//!
//! | file | contents |
//! |---|---|
//! | `api` | the trait `StreamApi`, between the front end and the cluster |
//! | `operation`, `error` | its requests, results and errors |
//! | `reason` | the reasons of those errors, and their texts |
//! | `validity` | what is wrong with a write, whatever is stored |
//! | `write` | the options of a write, and its preconditions |
//! | `watch` | watches on tails |
//! | `feature` | the cluster version that each feature needs |
//! | `invariant` | what replicas check while they run |
//! | `import` | writes that arrive in parts, and become visible all at once |
//! | `retention` | the readable part of a trimmed stream, and its limits |
//! | `described` | a result with the stream's window and snapshot |
//! | `usage` | what the streams below a prefix store |
//! | `name` | stream names: what a path may be |
//! | `slot` | the hash that spreads names over a cluster |
//! | `offset` | offsets and the `-1` / `now` sentinels (protocol section 8) |
//! | `digits` | numbers as text |
//! | `history` | which bytes a stream's offsets stand for |
//! | `input` | streams, prefixes and offsets as people type them |
//! | `content_type` | media types and how they compare (section 9) |
//! | `payload` | the messages of one write, already framed for storage |
//! | `lengths` | the packed lengths of those messages |
//! | `json` | JSON mode: flatten, validate, frame (section 9.1) |
//! | `lifetime` | TTL and expiry, with the fork table (sections 4.2, 5.1) |
//! | `list_filter` | lists of one folder, or of a stream's forks |
//! | `producer` | idempotent producers (section 5.2.1) |
//! | `stream_seq` | `Stream-Seq` (section 5.2) |
//! | `cursor` | CDN cursors (section 10.1) |
//! | `etag` | Entity tags (section 10.1) |
//! | `sse` | Server-Sent Events framing (section 5.8) |
//! | `time` | Timestamps, durations as text, and the trait [`Clock`] |
//! | `headers` | The protocol's header names |
//!
//! `tests/` has one file of property tests and examples per module.
//!
//! Invariants:
//! - A parsed value never becomes a plain string again.
//! - Every parser refuses what it does not fully understand.
//! - No input can cause a panic.

pub mod api;
pub mod content_type;
pub mod cursor;
mod described;
mod digits;
pub mod error;
mod etag;
pub mod feature;
pub mod headers;
pub mod history;
pub mod import;
pub mod input;
pub mod invariant;
pub mod json;
mod lengths;
pub mod lifetime;
pub mod list_filter;
pub mod name;
mod offset;
mod operation;
mod payload;
pub mod producer;
pub mod reason;
mod retention;
pub mod slot;
pub mod sse;
pub mod stream_seq;
pub mod time;
pub mod usage;
pub mod validity;
mod watch;
mod write;

pub use content_type::ContentType;
pub use described::Described;
pub use error::{AppendError, AsFault, CreateError, DeleteError, Fault, HeadError, ReadError, TrimError};
pub use etag::{ETag, Incarnation, Reach};
pub use feature::Feature;
pub use history::History;
pub use lengths::Lengths;
pub use lifetime::Lifetime;
pub use list_filter::ListFilter;
pub use name::StreamName;
pub use offset::{Offset, OffsetError, ReadFrom};
pub use operation::{
    Append, Appended, Consistency, Create, CreateStreamResult, Created, ForkRequest, ListPage, ListRequest, Read,
    ReadResult, Run, StreamMetadata, StreamSummary,
};
pub use payload::Payload;
pub use producer::{ProducerAck, ProducerHeaders};
pub use retention::{Retention, Window};
pub use stream_seq::StreamSeq;
pub use time::{Clock, Timestamp};
pub use watch::{TailEvent, TailWatch};
pub use write::{Precondition, Unmet, WriteError, WriteOptions, WriteResult, Written};
