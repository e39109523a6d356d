//! Fixed limits, which no setting changes.

use std::time::Duration;

/// The longest request target (path and query), in bytes. It has room for two names of the largest size, in `prefix`
/// and `after`, with every byte percent-encoded.
pub(crate) const MAX_TARGET_BYTES: usize = 8 * 1024;

/// The largest head of an HTTP/1.1 request, in bytes. It is also the size of hyper's read buffer.
pub(crate) const MAX_HEAD_BYTES: usize = 64 * 1024;

/// The most header fields in an HTTP/1.1 request.
pub(crate) const MAX_HEADER_FIELDS: usize = 100;

/// The largest header list of an HTTP/2 request, in bytes.
pub(crate) const MAX_H2_HEADER_LIST_BYTES: u32 = 32 * 1024;

/// The most open HTTP/2 streams per connection.
pub(crate) const MAX_H2_STREAMS: u32 = 128;

/// How long a TLS handshake may take.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// HTTP/2 receive windows, of one stream and of the whole connection, in bytes.
pub(crate) const H2_STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
pub(crate) const H2_CONNECTION_WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// How often the server pings an HTTP/2 connection, and how long it waits for the reply.
pub(crate) const H2_PING_INTERVAL: Duration = Duration::from_secs(20);
pub(crate) const H2_PING_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a client may read almost nothing of its responses before its connection is cut.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// How much a client must read of its waiting responses within that time, over all its requests, in bytes.
pub(crate) const MIN_PROGRESS_BYTES: u64 = 64 * 1024;

/// The sizes of the chunks in which a response is read, in bytes. A larger single message is read whole.
pub(crate) const MIN_CHUNK_BYTES: u64 = 16 * 1024;
pub(crate) const MAX_CHUNK_BYTES: u64 = 1024 * 1024;

/// While all responses fit into one connection's share of memory, a chunk may use one part in `CHUNK_SHARES` of what is
/// left of that share. Beyond that, it gets one part in `SCARCE_CHUNK_SHARES` of the free memory.
pub(crate) const CHUNK_SHARES: u64 = 32;
pub(crate) const SCARCE_CHUNK_SHARES: u64 = 1024;

/// The pause before a response tries again to get memory for a chunk, or to read it.
pub(crate) const CHUNK_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a response waits for an unavailable stream before it is aborted: longer than an election.
pub(crate) const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// The most stored bytes in a response under [`crate::ResponseLimit::Auto`].
pub(crate) const AUTO_RESPONSE_BYTES: u64 = 64 * 1024 * 1024;
/// The most JSON messages in such a response, once it is longer than `max_read_bytes`. The TypeScript client's `json()`
/// passes them as the arguments of one call, and overflows the stack at about 125,000.
pub(crate) const AUTO_RESPONSE_MESSAGES: u64 = 100_000;

/// All responses of one connection may use one part in `CONNECTION_SHARES` of the memory for responses. One of
/// them may have any size while the others take at most half of that.
pub(crate) const CONNECTION_SHARES: u64 = 8;

/// The pause after a failed `accept`, which mostly means that file descriptors have run out.
pub(crate) const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// After so many connections, a listener lets all other tasks run.
pub(crate) const ACCEPTS_PER_YIELD: u64 = 8;

/// At shutdown, the time for handshakes that the kernel is completing on another processor. It is short, because a client
/// that connects meanwhile loses a second.
pub(crate) const LAST_HANDSHAKES_TIME: Duration = Duration::from_micros(200);
/// At shutdown, how long an idle connection waits for a request that is still arriving, and how often it checks.
pub(crate) const LAST_REQUEST_TIME: Duration = Duration::from_millis(200);
pub(crate) const LAST_REQUEST_PAUSE: Duration = Duration::from_millis(5);
/// After the drain timeout, the time to refuse requests whose bodies are still arriving.
pub(crate) const LAST_REFUSALS_TIME: Duration = Duration::from_secs(2);

/// Connections beyond the maximum that stay open for a first request, and for how long.
pub(crate) const MAX_REFUSALS: usize = 32;
pub(crate) const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a request's body may take in total, however steadily it arrives.
pub(crate) const BODY_TIMEOUT: Duration = Duration::from_secs(3600);
/// A body's minimum rate. Within each `request_timeout`, a body beyond `SLOW_BODY_BYTES` must grow by one part in
/// `SLOW_BODY_SHARE` of the excess: 8 MiB by 128 KiB, which a bad phone connection achieves.
pub(crate) const SLOW_BODY_BYTES: u64 = 64 * 1024;
pub(crate) const SLOW_BODY_SHARE: u64 = 64;
/// How long an HTTP/2 client may wait for `100 Continue`. Most clients give up after 1 s and send the body.
pub(crate) const CONTINUE_TIMEOUT: Duration = Duration::from_secs(2);

/// How much of a refused body is still read, so that the client can receive the response, in bytes.
pub(crate) const LINGER_BYTES: u64 = 64 * 1024 * 1024;
/// Timeout for reading the rest of a refused body.
pub(crate) const LINGER_TIMEOUT: Duration = Duration::from_secs(2);

/// Bodies from this size on are split into JSON messages on a blocking thread, in bytes. With single digits as
/// messages, splitting this much takes a millisecond.
pub(crate) const OFFLOAD_JSON_BYTES: usize = 64 * 1024;
/// Parsing a body takes up to so many times its size.
pub(crate) const PARSED_COPIES: u64 = 2;
/// About so many large bodies are parsed at a time, as each takes a thread.
pub(crate) const MAX_JSON_SPLITS: u64 = 8;

/// A stream's name in a subscription's request takes so many times its length, and so many bytes for its position and its link.
pub(crate) const COPIES_OF_NAME: u64 = 3;
pub(crate) const BYTES_PER_NAME: u64 = 400;

/// How often a client tries a shared read that was beyond another client's share.
pub(crate) const SHARED_READ_ATTEMPTS: usize = 3;

/// While the process is short of memory, clients share one more request in flight per so many bytes of the threshold.
pub(crate) const THRESHOLD_BYTES_PER_REQUEST: u64 = 256 * 1024;
/// What is kept free for each request in flight. One append can wake all live reads, which then each begin a response.
pub(crate) const WAKE_BYTES: u64 = 6 * 1024;
/// Clients with at most so many in flight share a multiple of that. Live reads last, so they must leave room for the rest.
pub(crate) const MIN_REQUESTS_UNDER_PRESSURE: u64 = 32;
pub(crate) const MARGINS_FOR_MODEST_READS: u64 = 2;
pub(crate) const MARGINS_FOR_MODEST_WRITES: u64 = 3;

/// The memory of a new connection, and of one whose buffers have grown to their limit, in bytes.
pub(crate) const CONNECTION_BYTES: u64 = 24 * 1024;
pub(crate) const MAX_CONNECTION_BYTES: u64 = 128 * 1024;
/// The memory of an HTTP/2 stream whose response waits for the client, without its body, in bytes.
pub(crate) const UNTAKEN_RESPONSE_BYTES: u64 = 2 * 1024;
/// The memory of a live read, without its connection, in bytes.
pub(crate) const READ_BYTES: u64 = 6 * 1024;
/// It also keeps the buffers that its headers were decoded in, which have up to so many times their size.
pub(crate) const COPIES_OF_HEADERS: u64 = 3;
/// While memory is critical, the connections with reads may take one part in so many of the threshold.
pub(crate) const READER_PARTS: u64 = 4;
/// The interval between two checks of that.
pub(crate) const SHED_INTERVAL: Duration = Duration::from_millis(100);
/// The unsent bytes of so many sockets amount to the threshold at which memory is short.
#[cfg(target_os = "linux")]
pub(crate) const STALLED_SOCKETS_PER_THRESHOLD: u64 = 4096;
/// So do the unsent records of so many connections with TLS, within these bounds in bytes. The upper one is rustls's default.
pub(crate) const TLS_BUFFERS_PER_THRESHOLD: u64 = 16 * 1024;
pub(crate) const MIN_TLS_BUFFER_BYTES: u64 = 4 * 1024;
pub(crate) const MAX_TLS_BUFFER_BYTES: u64 = 64 * 1024;
/// While memory is short, an HTTP/2 connection pauses after it has read so many bytes at once.
pub(crate) const BURST_BYTES: u64 = 16 * 1024;
pub(crate) const BURST_PAUSE: Duration = Duration::from_millis(1);
pub(crate) const CRITICAL_BURST_PAUSE: Duration = Duration::from_millis(100);
/// A connection reports what it has received in steps of this size, in bytes.
pub(crate) const RECEIVED_STEP_BYTES: u64 = 8 * 1024;
/// While the process is short of memory, the connections of a port that wait for their clients may take one part in so many of
/// the threshold. Large reads from the sockets may add as much to the buffers of all connections.
pub(crate) const BUFFER_PARTS: u64 = 16;
pub(crate) const MIN_BUFFER_BYTES_UNDER_PRESSURE: u64 = 24 * 1024 * 1024;
/// The shortest interval between two checks of the waiting connections. A check looks at every connection.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_millis(10);
pub(crate) const SWEEP_INTERVAL_PER_CONNECTION: Duration = Duration::from_micros(2);

/// A client gets one refusal per interval, and those of one burst at once. Further ones wait, but no longer than the last.
pub(crate) const REFUSAL_INTERVAL: Duration = Duration::from_millis(20);
pub(crate) const REFUSAL_BURST: Duration = Duration::from_secs(1);
pub(crate) const MAX_REFUSAL_DELAY: Duration = Duration::from_secs(1);

/// How long a refused client is remembered, and how many are.
pub(crate) const REFUSALS_SHOWN_FOR: Duration = Duration::from_secs(60);
pub(crate) const MAX_REFUSED_CLIENTS: usize = 1024;

/// An SSE event that is not shared is encoded so many stored bytes at a time.
pub(crate) const EVENT_STEP_BYTES: usize = 192;
/// It is sent in pieces of one part in so many of their free budget.
pub(crate) const EVENT_PIECE_SHARES: u64 = 512;
pub(crate) const MIN_EVENT_PIECE_BYTES: u64 = 512;
pub(crate) const MAX_EVENT_PIECE_BYTES: u64 = 64 * 1024;
/// The smallest budget for those pieces.
pub(crate) const MIN_EVENT_BUDGET_BYTES: u64 = 16 * 1024 * 1024;
/// How many times larger than its messages an SSE event can be: each line break begins another `data:` line.
pub(crate) const MAX_EVENT_GROWTH: u64 = 6;

/// A page of subscriptions from several grants ends once it has this many links.
pub(crate) const MAX_MERGED_LINKS: usize = 1000;

/// The most stored bytes in one SSE data event, and in one read that waiting clients share. A larger single message is
/// sent whole.
pub(crate) const LIVE_READ_BYTES: u64 = 256 * 1024;

/// The capacity of the read cache over all streams, in bytes. It is at most half the memory for responses.
pub(crate) const READ_CACHE_BYTES: u64 = 64 * 1024 * 1024;
/// How long the cache keeps a read: long enough for all clients that the same append woke.
pub(crate) const READ_CACHE_RETENTION: Duration = Duration::from_secs(2);

/// The largest event that is broadcast, in stored bytes. What a client does not read of a larger one is kept for it
/// alone, and has to be counted.
pub(crate) const MAX_BROADCAST_BYTES: u64 = 16 * 1024;
/// The fewest SSE clients of one stream that share a broadcast.
pub(crate) const MIN_BROADCAST_CLIENTS: usize = 2;
/// How many SSE clients one broadcast task serves before another task starts, up to the number of cores. Writing to
/// that many takes about 8 ms of a core. Smaller shards only take the other cores from other work: with 64, and the
/// clients on the same two cores, the last of 1,000 clients received its event later (p99 13.5 ms instead of 11.8).
pub(crate) const BROADCAST_SHARD_CLIENTS: usize = 1024;
/// After how many writes in a row a broadcast task yields.
pub(crate) const BROADCAST_WRITES_PER_YIELD: usize = 64;
/// How often a broadcast task drops disconnected clients while nothing is appended.
pub(crate) const BROADCAST_PRUNE_INTERVAL: Duration = Duration::from_secs(30);

/// The shortest pause between two TTL renewals by the same waiting client.
pub(crate) const MIN_RENEWAL_PAUSE: Duration = Duration::from_millis(200);

/// How long caches may keep a response that never changes, and how much longer they may use it while they revalidate
/// it.
pub(crate) const MAX_AGE_SECONDS: u64 = 60;
pub(crate) const STALE_SECONDS: u64 = 300;

/// Responses below this size are not worth compressing, in bytes.
pub(crate) const MIN_COMPRESS_BYTES: u64 = 1024;

/// The memory of a compressor at the fastest level, in bytes. Most of zstd's is its window of 512 KiB and its block buffers.
pub(crate) const ZSTD_BYTES: u64 = 1408 * 1024;
pub(crate) const GZIP_BYTES: u64 = 448 * 1024;
/// Compressors have a budget of their own, of one part in `COMPRESSOR_SHARES` of the memory for responses.
pub(crate) const COMPRESSOR_SHARES: u64 = 2;

/// The default and the largest page size of the list of streams.
pub(crate) const DEFAULT_LIST_LIMIT: usize = 100;
pub(crate) const MAX_LIST_LIMIT: usize = 1000;

/// `Retry-After` of 429 and 503, in seconds.
pub(crate) const RETRY_AFTER_SECONDS: u16 = 1;

/// How often a read of the last messages starts again after a concurrent trim.
pub(crate) const TAIL_ATTEMPTS: usize = 4;

/// How long the last messages are still counted for a client that has closed its sending side.
pub(crate) const ABANDONED_TAIL_TIMEOUT: Duration = Duration::from_secs(5);
