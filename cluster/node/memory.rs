//! Divides a node's memory among its caches and queues.
//!
//! In a small node the shares add up to more than the budget. They are rarely all full, and the governor holds new work back when
//! the process nears its limit. Each share has a ceiling, beyond which memory serves better as the operating
//! system's page cache.

use weir_consensus::limits::{MAX_RESPONSE_BYTES, MAX_WAITING_FRAME_BYTES};

use crate::base::limits::{COPY_CHUNK_BYTES, JOURNAL_CACHE_BYTES, MAX_COPY_WINDOW, READS_IN_FLIGHT};

const MIB: u64 = 1 << 20;

/// For the copies of the largest entries, which do not shrink with the budget.
const FIXED_BYTES: u64 = 128 * MIB;

/// The threads for blocking calls that reads cannot take. No such call may wait for one that has not begun, so any number of
/// groups can take turns on them.
const RESERVED_THREADS: usize = 64;

/// The memory of one node, whatever its number of groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryBudget {
    bytes: u64,
}

impl MemoryBudget {
    /// Every share is at its ceiling.
    pub const UNLIMITED: Self = Self::new(u64::MAX);

    /// A budget of this many bytes.
    #[must_use]
    pub const fn new(bytes: u64) -> Self {
        Self { bytes }
    }

    /// The whole budget.
    #[must_use]
    pub fn bytes(self) -> u64 {
        self.bytes
    }

    /// From how much memory on the node is short of it. The rest must hold both the requests that it has admitted, whose
    /// shares grow with the budget, and the entries that other nodes send.
    #[must_use]
    pub fn pressure_bytes(self) -> u64 {
        (self.bytes / 4 * 3).saturating_sub(FIXED_BYTES).max(self.bytes / 2)
    }

    /// The share for [`NodeOptions::cache_bytes`](super::NodeOptions::cache_bytes).
    #[must_use]
    pub fn cache_bytes(self) -> u64 {
        self.beyond_fixed().share(8, 256 * MIB)
    }

    /// The share for request bodies. It is small because a body is copied into a log entry and into messages to peers.
    #[must_use]
    pub fn body_bytes(self) -> u64 {
        self.share(16, 512 * MIB)
    }

    /// The share for responses to clients.
    #[must_use]
    pub fn response_bytes(self) -> u64 {
        self.share(16, 512 * MIB)
    }

    /// How many of the machine's cores get a worker thread. Each has its stack and its allocator's cache.
    #[must_use]
    pub fn worker_threads(self, cores: usize) -> usize {
        (self.bytes / (32 * MIB)).max(1).min(cores as u64) as usize
    }

    /// The size of the runtime's pool for blocking calls. Reads never fill it, so entries are applied however slow reads are.
    #[must_use]
    pub fn blocking_threads(self) -> usize {
        self.reads_in_flight() + RESERVED_THREADS
    }

    /// For all streams, with the storage `memory`. A full store alone must not make the node short of memory.
    pub(super) fn stored_stream_bytes(self) -> u64 {
        (self.bytes / 2).saturating_sub(FIXED_BYTES / 2).max(self.bytes / 4)
    }

    pub(super) fn memtable_bytes(self) -> u64 {
        self.beyond_fixed().share(8, 256 * MIB)
    }

    /// For large messages, lists and subscriptions, while they are read. The ceiling has room for 100,000 links.
    pub(super) fn working_bytes(self) -> u64 {
        self.share(8, 512 * MIB)
    }

    pub(super) fn webhook_bytes(self) -> u64 {
        self.share(64, 256 * MIB)
    }

    /// For blocks of the cold tier. Downloads in flight take as much again at most.
    pub(super) fn tier_cache_bytes(self) -> u64 {
        self.share(16, 256 * MIB)
    }

    pub(super) fn journal_cache_bytes(self) -> u64 {
        self.share(32, JOURNAL_CACHE_BYTES)
    }

    /// For the locations of the entries that are kept for copies and absent members: ten million at the ceiling.
    pub(super) fn journal_index_bytes(self) -> u64 {
        self.share(16, 128 * MIB)
    }

    /// How many chunks a copy may have in flight.
    pub(super) fn copy_window(self) -> usize {
        (self.share(64, u64::MAX) / COPY_CHUNK_BYTES as u64).clamp(1, MAX_COPY_WINDOW as u64) as usize
    }

    /// Votes and purges block once twice this much is queued, which one large entry must not cause.
    pub(super) fn journal_queue_bytes(self) -> u64 {
        self.share(32, 32 * MIB).max(16 * MIB)
    }

    /// For the requests on one link to a peer.
    pub(super) fn peer_request_bytes(self) -> usize {
        self.share(16, MAX_WAITING_FRAME_BYTES as u64) as usize
    }

    /// For one kind of responses to one peer.
    pub(super) fn peer_response_bytes(self) -> u32 {
        self.share(64, MAX_RESPONSE_BYTES.into()) as u32
    }

    /// Each read has a thread, with its stack and its allocator's cache.
    pub(super) fn reads_in_flight(self) -> usize {
        (self.bytes / (16 * MIB)).clamp(16, READS_IN_FLIGHT as u64) as usize
    }

    /// What is left beside [`FIXED_BYTES`], or half of the budget.
    fn beyond_fixed(self) -> Self {
        Self::new(self.bytes - FIXED_BYTES.min(self.bytes / 2))
    }

    fn share(self, parts: u64, ceiling_bytes: u64) -> u64 {
        (self.bytes / parts).clamp(MIB, ceiling_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_beyond_threshold_grows_with_budget() {
        let room_mib = [256, 512, 1024, 4096].map(|mib| mib - MemoryBudget::new(mib * MIB).pressure_bytes() / MIB);
        assert_eq!(room_mib, [128, 256, 384, 1152]);
    }

    #[test]
    fn threads_follow_budget_and_outnumber_reads() {
        let budgets = [128, 256, 1024, 65_536].map(|mib| MemoryBudget::new(mib * MIB));
        assert_eq!(budgets.map(|budget| budget.worker_threads(2)), [2; 4]);
        assert_eq!(budgets.map(|budget| budget.worker_threads(96)), [4, 8, 32, 96]);
        assert_eq!(budgets.map(MemoryBudget::reads_in_flight), [16, 16, 64, 128]);
        assert_eq!(budgets.map(MemoryBudget::blocking_threads), [80, 80, 128, 192]);
    }
}
