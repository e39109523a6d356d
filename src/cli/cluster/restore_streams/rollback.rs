//! Finds the streams that a restore or a recovery may have set back. An earlier point can then have more than their last one.

use std::collections::{BTreeMap, BTreeSet};

use weir_cluster::points::{Restorable, Scan};
use weir_protocol::{Incarnation, StreamName, Timestamp};

use crate::client::{ClientError, FullResponse};

/// A stream in a backup, or in the cluster.
#[derive(Clone, Copy)]
struct Sighting {
    /// A full backup does not know it.
    incarnation: Option<Incarnation>,
    end: u64,
}

/// Only a restore or a recovery gives a stream another incarnation with the same time of creation, or shortens it.
fn went_back(earlier: Sighting, later: Sighting) -> bool {
    match (earlier.incarnation, later.incarnation) {
        (Some(earlier), Some(later)) => earlier != later,
        _ => later.end < earlier.end,
    }
}

#[derive(Default)]
pub(super) struct Rollbacks {
    /// The streams, by the number of the last backup that has them from before.
    pub(super) found: BTreeMap<usize, BTreeSet<StreamName>>,
    /// By name and time of creation, with the number of the backup.
    latest: BTreeMap<(StreamName, Timestamp), (Sighting, usize)>,
    member: Option<String>,
}

impl Rollbacks {
    /// Call this before the scan gets a backup. The points of one folder have one history, so only its last one matters.
    pub(super) fn before(&mut self, next: &Restorable, scan: &Scan<'_>) -> Result<(), ClientError> {
        if self.member.as_ref() != Some(&next.member) {
            self.member = Some(next.member.clone());
            self.compare_scan(scan)?;
        }
        Ok(())
    }

    pub(super) fn compare_scan(&mut self, scan: &Scan<'_>) -> Result<(), ClientError> {
        for seen in scan.streams()? {
            let stream = &seen.backed_up.stream;
            let key = (stream.name().clone(), stream.incarnation().created_at);
            let sighting = Sighting {
                incarnation: seen.backed_up.incarnation,
                end: stream.readable().end,
            };
            self.compare(&key, sighting);
            self.latest.insert(key, (sighting, seen.backup));
        }
        Ok(())
    }

    pub(super) fn compare_head(&mut self, name: &StreamName, head: &FullResponse) -> Result<(), ClientError> {
        let incarnation = head.incarnation().and_then(Incarnation::parse);
        if let Some(Incarnation { created_at, .. }) = incarnation {
            let end = head.next_position()?;
            self.compare(&(name.clone(), created_at), Sighting { incarnation, end });
        }
        Ok(())
    }

    fn compare(&mut self, key: &(StreamName, Timestamp), later: Sighting) {
        if let Some(&(earlier, backup)) = self.latest.get(key)
            && went_back(earlier, later)
        {
            self.found.entry(backup).or_default().insert(key.0.clone());
        }
    }
}
