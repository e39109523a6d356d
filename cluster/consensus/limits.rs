//! Fixed limits and timeouts.

use std::time::Duration;

/// A replica that lacks at most this many entries may become a voter or the leader. It receives the rest while that
/// happens.
pub const CAUGHT_UP_ENTRIES: u64 = 500;

/// Largest message between nodes, in bytes. A log entry fits into one message.
pub(crate) const MAX_MESSAGE_BYTES: usize = 128 * 1024 * 1024;

/// No further frame is added to a message that has this many bytes.
pub(crate) const MAX_FRAMES_BYTES: usize = 1024 * 1024;

/// Bytes of all requests that are queued on one link or wait for their response.
pub const MAX_WAITING_FRAME_BYTES: usize = 128 * 1024 * 1024;

/// Most requests of one stream that may be queued by the sender, and most that may be in flight on the receiver. Further
/// ones are refused.
pub(crate) const MAX_FRAMES_IN_FLIGHT: usize = 4096;

/// Reads of one group that may be in flight to other nodes, of all kinds together. Reads of a group without a leader wait
/// for one, and must leave room for other groups.
pub const MAX_GROUP_REMOTE_READS: usize = 512;

/// Like [`MAX_FRAMES_IN_FLIGHT`], for reads. Enough for sixteen groups, which is the default number.
pub(crate) const MAX_READS_IN_FLIGHT: usize = 16 * MAX_GROUP_REMOTE_READS;

/// Like [`MAX_FRAMES_IN_FLIGHT`], for watches. They mostly wait, and take hardly any memory meanwhile.
pub(crate) const MAX_WATCHES_IN_FLIGHT: usize = 65_536;

/// Refusals of one stream that may be queued.
pub(crate) const MAX_WAITING_REFUSALS: usize = 256;

/// Memory budget for the responses to reads on one stream. Reads of forks from other groups and fetches have budgets of the
/// same size. So a slow node occupies at most three times this much here, plus the excess of responses that turn out larger
/// than expected. Has room for several of the largest responses.
pub const MAX_RESPONSE_BYTES: u32 = 64 * 1024 * 1024;

/// How long a response waits for memory. Much shorter than the caller's timeout, as a late response is useless and takes
/// memory from others.
pub(crate) const PERMIT_TIMEOUT: Duration = Duration::from_millis(2500);

/// Estimated size of a response, beyond its payload and an eighth of that. A larger response requests more memory.
pub const RESPONSE_OVERHEAD_BYTES: u64 = 4096;

/// Timeout for connecting to a node, once its name is resolved.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause before a broken link reconnects.
pub const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// After this long, a link no longer repeats an earlier error.
pub const PAST_RECONNECT_PAUSE: Duration = RECONNECT_PAUSE.saturating_add(Duration::from_millis(50));

/// Interval of keep-alive pings on an idle connection between nodes.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// An idle connection is closed if not a byte arrives for this long.
pub(crate) const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout of the ping itself, which may wait behind a whole flow-control window of data.
pub(crate) const KEEP_ALIVE_PING_TIMEOUT: Duration = Duration::from_secs(3600);

/// How often a caller that waits for a leader's response checks whether another replica leads meanwhile.
pub const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A follower counts as full for this long after a refusal. Its leader retries several times meanwhile.
pub const FULL_FOR: Duration = Duration::from_secs(12);

/// Pause before a leader offers data to a full follower again. Each attempt sends several MiB, for each group.
pub(crate) const FULL_RETRY_PAUSE: Duration = Duration::from_secs(4);

/// A node that has not responded for this long counts as gone. Requests to a group fail at once when a majority of its
/// nodes is gone. When only the leader is gone, they wait for the next one.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_millis(2200);

/// A leader has a write in memory this many times at once: as its entry, and as it has arrived or in a frame of the journal.
pub const COPIES_OF_WRITE: u64 = 2;
