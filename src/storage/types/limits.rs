//! Sizes that are not configurable.

/// Largest size of one encoded row. redb gives a value that does not fit a 4 KiB page a run of pages whose number is a
/// power of two. So the largest row stays just under 128 KiB, together with its key and the page's header.
pub(crate) const MAX_ROW_BYTES: usize = 128 * 1024 - 256;

/// Rows with fewer encoded bytes than this count as small. Housekeeping joins them into larger ones.
pub(crate) const SMALL_ROW_BYTES: usize = MAX_ROW_BYTES / 2;

/// The most payload of a compressed row. A read of one message decompresses its whole row, and larger ones would gain little.
pub(crate) const COMPRESSED_ROW_BYTES: usize = MAX_ROW_BYTES / 4;

/// When a store's active memtable reaches this size, the batch that filled it also flushes it.
pub(crate) const MAX_MEMTABLE_BYTES: u64 = 64 << 20;

/// A divisible batch goes into the memtable whenever it has changed this many bytes of entries.
pub(crate) const MAX_PART_BYTES: u64 = 1 << 20;

/// An import is discarded this long after its last part. That outlasts a failover, and leaves time to repeat a killed command.
pub(crate) const IMPORT_IDLE_SECONDS: u64 = 300;

/// A writer waits this long after the last part of an import that cannot be discarded. That outlasts an election. It can be short
/// because no part is lost.
pub(crate) const IMPORT_WRITER_WAIT_SECONDS: u64 = 15;

/// By how much two correct clocks may differ about the length of a stream's life, in milliseconds.
pub(crate) const MAX_LIFE_ERROR_MS: u64 = 1000;

/// The most forks in a chain. A read from the beginning of the last one visits all of them.
pub const MAX_FORK_DEPTH: u32 = 10_000;

/// Above this many producers, a stream evicts the idle ones. This crate's unit tests use a lower limit.
pub(crate) const MAX_PRODUCERS: u32 = if cfg!(test) { 20 } else { 1_000_000 };

/// How many tombstones one command removes when they lose their last fork. A thousand take about 10 ms.
pub(crate) const MAX_CASCADE: usize = 1000;

/// This many removed forks in the memtable cause a flush: checking whether a stream has forks left visits each of them.
pub(crate) const MAX_REMOVED_FORKS: usize = 1024;

/// How many watchers of a stream are read at a time to find those that still need a notification.
pub(crate) const WATCHERS_PER_READ: usize = 1024;

/// How many outstanding notifications a claim delivers.
pub(crate) const NOTIFICATIONS_PER_CLAIM: usize = 1024;

/// Entries of a deleted subscription that one command removes. This and the next two are part of the rules.
pub(crate) const REMOVED_LINK_ENTRIES: usize = 2000;

/// Pending links that a command reads beyond those that it names, if it only needs to find one.
pub(crate) const SPARE_PENDING_LINKS: usize = 16;

/// Patterns that one command compares with a new stream's name.
pub(crate) const EXAMINED_PATTERNS: usize = 256;

/// It stops sooner once the matches have this many bytes, as an entry may have a thousand such commands.
pub(crate) const MATCHED_BYTES: usize = 8 * 1024;

/// Subscriptions that one step of a repair covers, and quiet links of each. Both are part of the rules.
pub(crate) const REPAIRED_SUBSCRIPTIONS: usize = 16;
/// See [`REPAIRED_SUBSCRIPTIONS`].
pub(crate) const REPAIRED_LINKS: usize = 256;

/// How many marks date the writes within a stream's age limit. This and the next five are part of the rules.
pub(crate) const MARKS_PER_PERIOD: u64 = 32;

/// The most marks in a record: those of one period, and a few that wait for a sweep.
pub(crate) const MAX_MARKS: usize = 36;

/// The shortest interval that gets a mark of its own.
pub(crate) const MIN_MARK_SPACING_MS: u64 = 1000;

/// How long a small excess over a size limit waits for its sweep.
pub(crate) const LAZY_SWEEP_MS: u64 = 15_000;

/// An excess of this size over a size limit is swept at once.
pub(crate) const URGENT_EXCESS_BYTES: u64 = 1 << 20;

/// How many pins of a source one trim reads. It treats the remaining pins as one range.
pub(crate) const EXAMINED_PINS: usize = 256;

/// How many streams one page of usage covers.
pub(crate) const USAGE_PAGE_STREAMS: usize = 1024;

/// How many prefixes one result of usage adds up.
pub(crate) const MAX_USAGE_PREFIXES: usize = 100_000;

/// The most bytes of a create's stream names that are read again for each wake.
pub(crate) const CHECKED_NAMES_BYTES: u64 = 32 << 10;

/// How many of those names one entry has. Scans are bounded by a number of entries, so none may be much larger than a link.
pub(crate) const NAMES_PER_ENTRY: usize = 4;
