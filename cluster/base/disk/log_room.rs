//! Decides for whom a node's logs may be longer than usual.

use weir_consensus::raft::LogRoom;

use super::space::DiskRoom;

/// Bounds the journal's open files, and the summaries that a start reads.
const MAX_JOURNAL_BYTES: u64 = 16 << 30;

/// What a node allows its logs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogLimits {
    /// The memory for the journal's index.
    pub(crate) index_bytes: u64,
    /// The most that the settings allow.
    pub(crate) most: LogRoom,
}

impl LogLimits {
    /// `disk` is `None` if the file system does not report its size.
    pub(crate) fn room(self, journal_bytes: u64, index_bytes: u64, disk: Option<DiskRoom>) -> LogRoom {
        let spare_bytes = disk.map_or(u64::MAX, DiskRoom::spare_bytes);
        if spare_bytes == 0 || index_bytes >= self.index_bytes || journal_bytes >= MAX_JOURNAL_BYTES {
            return LogRoom::None;
        }
        // A member may never return, so it gets at most half of the space that the stores could still use. It also gives way
        // before the other limits are reached, as those end the holds of copies.
        let is_near_limit = index_bytes >= self.index_bytes / 4 * 3 || journal_bytes >= MAX_JOURNAL_BYTES / 4 * 3;
        if journal_bytes > spare_bytes || is_near_limit {
            return LogRoom::ForCopies;
        }
        self.most
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_give_way_to_disk_space_and_memory() {
        let limits = LogLimits {
            index_bytes: 1000,
            most: LogRoom::ForMembers,
        };
        // A node with less than 448 MiB counts as full.
        let disk = |free_mib: u64| {
            Some(DiskRoom {
                total_bytes: u64::MAX,
                free_bytes: free_mib << 20,
                reserved_bytes: 256 << 20,
            })
        };
        for (journal_mib, index_bytes, disk, expected) in [
            (1000, 749, disk(1448), LogRoom::ForMembers),
            (1000, 749, None, LogRoom::ForMembers),
            (1001, 749, disk(1448), LogRoom::ForCopies),
            (1000, 749, disk(449), LogRoom::ForCopies),
            (1000, 749, disk(448), LogRoom::None),
            (1000, 750, disk(1448), LogRoom::ForCopies),
            (12 << 10, 749, None, LogRoom::ForCopies),
            (1000, 1000, disk(1448), LogRoom::None),
            (16 << 10, 749, None, LogRoom::None),
        ] {
            assert_eq!(limits.room(journal_mib << 20, index_bytes, disk), expected);
        }
        let for_copies = LogLimits {
            most: LogRoom::ForCopies,
            ..limits
        };
        assert_eq!(for_copies.room(0, 0, None), LogRoom::ForCopies);
    }
}
