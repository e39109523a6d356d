//! The protocol's header names (protocol section 13.2), lower-case.

/// Sliding time-to-live, in seconds.
pub const STREAM_TTL: &str = "stream-ttl";
/// Absolute expiry, RFC 3339.
pub const STREAM_EXPIRES_AT: &str = "stream-expires-at";
/// Writer sequence value.
pub const STREAM_SEQ: &str = "stream-seq";
/// CDN cursor.
pub const STREAM_CURSOR: &str = "stream-cursor";
/// The offset to read or write next.
pub const STREAM_NEXT_OFFSET: &str = "stream-next-offset";
/// `true` at the tail.
pub const STREAM_UP_TO_DATE: &str = "stream-up-to-date";
/// `true` on a closed stream, or in a request that closes one.
pub const STREAM_CLOSED: &str = "stream-closed";
/// The source's path, to create a fork.
pub const STREAM_FORKED_FROM: &str = "stream-forked-from";
/// The offset at which a fork leaves its source.
pub const STREAM_FORK_OFFSET: &str = "stream-fork-offset";
/// Further messages (JSON) or bytes past the fork offset.
pub const STREAM_FORK_SUB_OFFSET: &str = "stream-fork-sub-offset";
/// `base64` on SSE responses for binary streams.
pub const STREAM_SSE_DATA_ENCODING: &str = "stream-sse-data-encoding";
/// Idempotent producer: its id.
pub const PRODUCER_ID: &str = "producer-id";
/// Idempotent producer: its current session.
pub const PRODUCER_EPOCH: &str = "producer-epoch";
/// Idempotent producer: the number of the write.
pub const PRODUCER_SEQ: &str = "producer-seq";
/// After a gap: the sequence number that was expected.
pub const PRODUCER_EXPECTED_SEQ: &str = "producer-expected-seq";
/// After a gap: the sequence number that was sent.
pub const PRODUCER_RECEIVED_SEQ: &str = "producer-received-seq";
/// Weir's own: with `eventual`, a read skips the read barrier. It is also the query parameter `consistency`.
pub const WEIR_CONSISTENCY: &str = "weir-consistency";
/// An extension: identifies the stream's incarnation in a response, and is a precondition in a request.
pub const STREAM_INCARNATION: &str = "stream-incarnation";
/// An extension: the offset at which the stream must end for a write to take effect.
pub const STREAM_EXPECTED_OFFSET: &str = "stream-expected-offset";
/// Weir's own: where a conditional append ended, in the response to a producer's duplicate of it.
pub const WEIR_END_OFFSET: &str = "weir-end-offset";
/// An extension: the first offset that can be read from a trimmed stream.
pub const STREAM_EARLIEST_OFFSET: &str = "stream-earliest-offset";
/// An extension: where the messages of a response to `tail=N` begin.
pub const STREAM_START_OFFSET: &str = "stream-start-offset";
/// Weir's own: marks the beginning of an append as the stream's snapshot.
pub const WEIR_SNAPSHOT: &str = "weir-snapshot";
/// Weir's own: where the stream's snapshot begins.
pub const STREAM_SNAPSHOT_OFFSET: &str = "stream-snapshot-offset";
/// Weir's own: makes an empty POST drop the messages before this offset.
pub const WEIR_TRIM_BEFORE: &str = "weir-trim-before";
/// Weir's own: the stream closes itself after this many seconds without an append.
pub const WEIR_WRITER_TIMEOUT: &str = "weir-writer-timeout";
/// Weir's own: until its first append or keep-alive, a stream with a writer timeout stays open for this many seconds.
pub const WEIR_START_TIMEOUT: &str = "weir-start-timeout";
/// Weir's own: makes an empty POST restart the writer timeout.
pub const WEIR_KEEP_ALIVE: &str = "weir-keep-alive";
/// Weir's own: splits the body of a byte stream's write into messages of these lengths.
pub const WEIR_MESSAGE_LENGTHS: &str = "weir-message-lengths";
/// Weir's own: `true` on a stream that its writer timeout has closed.
pub const WEIR_ABANDONED: &str = "weir-abandoned";
/// Weir's own: the stream's content type, on an SSE response.
pub const WEIR_CONTENT_TYPE: &str = "weir-content-type";
/// Weir's own: the code of a problem, on a response to HEAD.
pub const WEIR_PROBLEM: &str = "weir-problem";
/// Weir's own: retention by size.
pub const WEIR_RETAIN_BYTES: &str = "weir-retain-bytes";
/// Weir's own: retention by age.
pub const WEIR_RETAIN_SECONDS: &str = "weir-retain-seconds";
/// Weir's own: names the source of an import's bytes.
pub const WEIR_IMPORT_ID: &str = "weir-import-id";
/// Weir's own: the offset at which an import begins.
pub const WEIR_IMPORT_START: &str = "weir-import-start";
/// The history of an import's source, whose offsets stay valid.
pub const WEIR_IMPORT_HISTORY: &str = "weir-import-history";
/// Weir's own: the offset at which a part of an import begins.
pub const WEIR_IMPORT_OFFSET: &str = "weir-import-offset";
/// Weir's own: `true` on the part that finishes an import.
pub const WEIR_IMPORT_LAST: &str = "weir-import-last";
