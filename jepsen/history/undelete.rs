//! What the harness sees of streams that it deletes and brings back. They are too large to be recorded as operations.
//!
//! All messages of such a stream have one size, and each has a number that no other one in the stream has.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// One event in the life of such a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum UndeleteStep {
    /// It was created, filled with the messages from number 0 on, and perhaps trimmed.
    Filled {
        /// The incarnation that will be deleted.
        incarnation: String,
        /// The stored size of each message.
        message_bytes: u64,
        /// From the earliest offset to the tail.
        readable: Range<u64>,
    },
    /// An attempt to take a point begins. The last attempt before the delete has succeeded.
    PointBegins,
    /// Its delete was acknowledged.
    Deleted,
    /// The application is about to create it again, empty.
    Recreating,
    /// An append of one message was acknowledged. No message is sent twice.
    Appended {
        /// The incarnation that took it.
        incarnation: String,
        /// The message's number.
        message: u64,
        /// The offset after it.
        next: u64,
    },
    /// A read has succeeded.
    Read(Page),
    /// A read got 404, although it began after `restore-streams` had succeeded.
    StillMissing,
}

/// How a stream is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ReadMode {
    /// A HEAD request, which counts as an empty page at the tail.
    Head,
    /// A catch-up read.
    CatchUp,
    /// A long-poll.
    LongPoll,
    /// An SSE connection, with one page for each control event.
    Sse,
    /// A catch-up read of the whole stream, after its last acknowledged append.
    Final,
}

/// What a read has returned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Page {
    /// How it was read.
    pub mode: ReadMode,
    /// The incarnation that the response named.
    pub incarnation: String,
    /// The offsets before and after the messages.
    pub offsets: Range<u64>,
    /// Runs of message numbers. Absent if the bytes were not whole messages of this stream.
    pub messages: Option<Vec<Range<u64>>>,
    /// Whether the page ends at the tail.
    pub is_up_to_date: bool,
    /// Whether the request began after `restore-streams` had succeeded.
    pub is_after_restore: bool,
}

/// One event in a run of `weir cluster restore-streams`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RestoreStep {
    /// It is about to start.
    Begins,
    /// It was killed when a node had stored a part of a stream, and waited for the next one.
    KilledBetweenParts,
    /// It was killed at a random moment.
    Killed,
    /// It ended with exit code 0.
    Succeeded,
    /// It ended with another code, and this output.
    Failed(String),
}
