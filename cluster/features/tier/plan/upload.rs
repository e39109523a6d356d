//! When to scan for old payload, and whether enough is due for an object.

use std::collections::VecDeque;
use std::time::Duration;

use weir_proto::control::tier_report::Disk;
use weir_storage::features::tier::{Candidate, OBJECT_BYTES, OBJECT_EXTENTS};

use crate::base::disk::DiskRoom;

/// Less payload than this waits for more, until it is twice as old as required. Requests cost more than bytes.
const MIN_OBJECT_BYTES: u64 = OBJECT_BYTES / 2;

/// Scans per `tier_after`, unless that would leave more than [`MAX_SCAN_PAUSE`] between two.
pub(crate) const SCANS_PER_AGE: u32 = 8;
const MAX_SCAN_PAUSE: Duration = Duration::from_secs(600);

/// The pause after a scan is at least this many times as long as the scan, however many streams there are.
const PAUSES_PER_SCAN: u32 = 20;

/// Younger payload stays even on a disk that fills, as live readers are about to read it.
const MIN_AGE: Duration = Duration::from_secs(2);

/// A small disk counts as filling once half of it is used, as uploads need time to catch up. A large one keeps a tenth free.
pub(crate) fn disk_level(room: DiskRoom, reusable_bytes: u64) -> Disk {
    let wanted_bytes = (room.total_bytes / 2).min(4 << 30).max(room.total_bytes / 10);
    let free_bytes = room.free_bytes.saturating_add(reusable_bytes);
    if free_bytes >= wanted_bytes {
        Disk::Ample
    } else if free_bytes >= wanted_bytes / 2 {
        Disk::Filling
    } else {
        Disk::Tight
    }
}

/// The age at which payload is due next. While a disk fills, each scan lowers it, so that the oldest payload goes first.
/// Afterwards it grows only as fast as the remaining payload ages, so that the first scan finds some when the disk fills again.
pub(crate) fn next_age(age: Duration, tier_after: Duration, disk: Disk, elapsed: Duration) -> Duration {
    let next = match disk {
        Disk::Ample => age + elapsed,
        Disk::Filling => MIN_AGE.max(age / 2),
        Disk::Tight => MIN_AGE.max(age / 8),
    };
    next.min(tier_after)
}

/// A leader's previous scan.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LastScan {
    /// The time since its end.
    pub(crate) elapsed: Duration,
    /// The time that it spent on reading records.
    pub(crate) took: Duration,
    /// Whether it left payload in rows, or the group has applied entries since.
    pub(crate) may_find_more: bool,
}

pub(crate) fn is_scan_due(last: Option<LastScan>, tier_after: Duration, disk: Disk) -> bool {
    let Some(last) = last else { return true };
    let pause = match disk {
        Disk::Ample => MAX_SCAN_PAUSE.min(tier_after / SCANS_PER_AGE),
        Disk::Filling | Disk::Tight => Duration::ZERO,
    };
    last.may_find_more && last.elapsed >= pause.max(last.took * PAUSES_PER_SCAN)
}

/// The streams whose payload goes into the next objects, in order.
#[derive(Default)]
pub(crate) struct Due {
    pub(crate) streams: VecDeque<Candidate>,
}

impl Due {
    pub(crate) fn bytes(&self) -> u64 {
        self.streams.iter().map(|stream| stream.due_bytes).sum()
    }

    /// Whether an upload begins before the scan has ended.
    pub(crate) fn fills_object(&self) -> bool {
        self.streams.len() >= OBJECT_EXTENTS || self.bytes() >= OBJECT_BYTES
    }

    /// Whether what is left after a scan is uploaded now. `is_early` says that a filling disk has lowered the age. Then nearly
    /// all payload is overdue, and small objects would free no space.
    pub(crate) fn is_worth_uploading(&self, is_early: bool) -> bool {
        let is_overdue = self.streams.iter().any(|stream| stream.is_overdue);
        self.bytes() >= MIN_OBJECT_BYTES || (is_overdue && !is_early)
    }
}

#[cfg(test)]
mod tests {
    use weir_protocol::StreamName;

    use super::*;

    const fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn disk_level_by_size() {
        for (total_mib, free_mib, expected) in [
            (2048, 1024, Disk::Ample),
            (2048, 1023, Disk::Filling),
            (2048, 511, Disk::Tight),
            (20_480, 4096, Disk::Ample),
            (20_480, 4095, Disk::Filling),
            (1_000_000, 100_000, Disk::Ample),
            (1_000_000, 99_999, Disk::Filling),
        ] {
            let room = DiskRoom {
                total_bytes: total_mib << 20,
                free_bytes: (free_mib - 100) << 20,
                reserved_bytes: 0,
            };
            assert_eq!(disk_level(room, 100 << 20), expected, "{free_mib} of {total_mib} MiB");
        }
    }

    #[test]
    fn age_falls_per_scan_and_rises_with_time() {
        for (age, tier_after, disk, expected) in [
            (80, 100, Disk::Ample, 81),
            (100, 100, Disk::Ample, 100),
            (80, 100, Disk::Filling, 40),
            (80, 100, Disk::Tight, 10),
            (3, 100, Disk::Tight, 2),
            (1, 1, Disk::Tight, 1),
        ] {
            let next = next_age(seconds(age), seconds(tier_after), disk, seconds(1));
            assert_eq!(next, seconds(expected), "{age} {tier_after} {disk:?}");
        }
    }

    #[test]
    fn scan_is_due() {
        assert!(is_scan_due(None, seconds(80), Disk::Ample));
        for (case, elapsed, took, may_find_more, tier_after, disk, expected) in [
            ("an eighth of tier_after", 10, 0, true, 80, Disk::Ample, true),
            ("sooner", 9, 0, true, 80, Disk::Ample, false),
            ("ten minutes at most", 600, 0, true, 86_400, Disk::Ample, true),
            ("idle group", 9999, 0, false, 80, Disk::Tight, false),
            ("filling disk", 0, 0, true, 80, Disk::Filling, true),
            ("after a slow scan", 19, 1, true, 80, Disk::Tight, false),
            ("long after a slow scan", 20, 1, true, 80, Disk::Tight, true),
        ] {
            let last = LastScan {
                elapsed: seconds(elapsed),
                took: seconds(took),
                may_find_more,
            };
            assert_eq!(is_scan_due(Some(last), seconds(tier_after), disk), expected, "{case}");
        }
    }

    fn due(streams: usize, due_bytes: u64, is_overdue: bool) -> Due {
        let stream = Candidate {
            name: StreamName::new("s").unwrap(),
            id: 1,
            until: due_bytes,
            due_bytes,
            is_overdue,
            last_tiered: None,
        };
        Due {
            streams: vec![stream; streams].into(),
        }
    }

    #[test]
    fn object_is_full_by_bytes_or_streams() {
        for (streams, bytes, expected) in [
            (2, OBJECT_BYTES / 2, true),
            (1, OBJECT_BYTES - 1, false),
            (OBJECT_EXTENTS, 1, true),
            (OBJECT_EXTENTS - 1, 1, false),
        ] {
            assert_eq!(due(streams, bytes, false).fills_object(), expected, "{streams} {bytes}");
        }
    }

    #[test]
    fn rest_is_uploaded_if_large_or_overdue() {
        for (case, bytes, is_overdue, is_early, expected) in [
            ("half an object", MIN_OBJECT_BYTES, false, false, true),
            ("less", MIN_OBJECT_BYTES - 1, false, false, false),
            ("overdue", 1, true, false, true),
            ("overdue by a lowered age", 1, true, true, false),
            ("half an object at a lowered age", MIN_OBJECT_BYTES, false, true, true),
        ] {
            assert_eq!(
                due(1, bytes, is_overdue).is_worth_uploading(is_early),
                expected,
                "{case}"
            );
        }
    }
}
