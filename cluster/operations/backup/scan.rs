//! Follows streams through consecutive backups, and finds the last one that has each of them, and those that have what was
//! trimmed meanwhile.
//!
//! A point costs its file and its differences. Packs are listed, and their indexes read, once for each chain.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::SystemTime;

use weir_bucket::Folder;
use weir_protocol::{Retention, StreamName, Timestamp};
use weir_storage::Moment;
use weir_storage::catalog::{Record, Stream};

use super::records::{GroupRecords, Policies, Records, Selector};
use super::{BackedUpStream, BackupError, Extractor};
use crate::base::limits::STEADY_LOG_INTERVAL;

/// A stream in the last backup that has it. One that was created again under the same name is another stream.
#[derive(Debug, Clone)]
pub struct LastSeen {
    /// The stream.
    pub backed_up: BackedUpStream,
    /// How many backups were added before that one.
    pub backup: usize,
    /// When that backup began. It has all that was written before, unless it is a backup of survivors.
    pub begun_at: SystemTime,
    /// Whether that backup was made without a majority. Earlier releases do not record this.
    pub is_of_survivors: bool,
    /// The index in [`Scan::extractors`] of the one that has its bytes.
    pub extractor: usize,
    /// Whether its lifetime or its policy would have removed it by the next backup, or by now if there is none. A renewal
    /// in between is unknown.
    pub may_have_expired: bool,
    /// The limits of its policy, if only that would have removed it.
    pub due_by_policy: Option<Retention>,
    /// Whether a later backup has the same stream, with messages that cannot be joined to these.
    pub is_cut_off: bool,
    /// The first backup with messages that are not among its parts, because its limits have trimmed them routinely.
    pub routinely_trimmed_after: Option<usize>,
    /// Its limits in the first point, even if it was created later. Of full backups, the first one that has it counts.
    pub first_retention: Retention,
    /// Its earliest position in the first backup that has it.
    pub first_start: u64,
    /// Its group's steady clock in the backup.
    steady: Timestamp,
    /// The stream in earlier backups, oldest first, each with only the bytes that the next has lost to trims.
    trimmed: Vec<LastSeen>,
}

impl LastSeen {
    /// The stream in each backup that has some of its bytes, in their order. See [`Scan::untrimmed_streams`].
    pub fn parts(&self) -> impl Iterator<Item = &Self> {
        self.trimmed.iter().chain([self])
    }

    /// The first of its parts.
    #[must_use]
    pub fn first(&self) -> &Self {
        self.trimmed.first().unwrap_or(self)
    }

    /// The positions of all its parts.
    #[must_use]
    pub fn positions(&self) -> Range<u64> {
        self.first().backed_up.stream.readable().start..self.backed_up.stream.readable().end
    }

    /// The position of the last snapshot in its parts.
    #[must_use]
    pub fn snapshot(&self) -> Option<u64> {
        self.parts().filter_map(|part| part.backed_up.stream.snapshot()).max()
    }

    /// The position up to which trims are routine by now, for a stream that has the `present` limits and ends at `tail`.
    #[must_use]
    pub fn routine_start(&self, present: Retention, tail: u64) -> u64 {
        // The clock in a catalog is that of the group's last entry.
        let elapsed = self.begun_at.elapsed().unwrap_or_default() + STEADY_LOG_INTERVAL;
        self.routine_start_at(present, tail, self.steady.plus_seconds(elapsed.as_secs() + 1))
    }

    /// A trim is routine if both the first and the `present` limits demand it. Either alone may be the mistake.
    fn routine_start_at(&self, present: Retention, tail: u64, steady: Timestamp) -> u64 {
        let start_under = |limits: Retention| {
            let by_size = limits.bytes.map_or(0, |bytes| tail.saturating_sub(bytes));
            let Some(seconds) = limits.seconds else { return by_size };
            let cutoff = Timestamp::from_millis(steady.as_millis().saturating_sub(seconds.saturating_mul(1000)));
            let by_age = self.parts().map(|part| part.backed_up.stream.written_by(cutoff));
            by_age.fold(by_size, u64::max)
        };
        start_under(self.first_retention).min(start_under(present))
    }
}

/// A stream in as few backups as have all its bytes, oldest first. Each begins at a later position than the one before.
#[derive(Clone, Default)]
struct Versions(Vec<LastSeen>);

impl Versions {
    fn push(&mut self, mut next: LastSeen) {
        if let Some(first) = self.0.first() {
            next.first_retention = first.first_retention;
            next.first_start = first.first_start;
        }
        let start = next.positions().start;
        while let Some((last, earlier)) = self.0.split_last() {
            let has_more = last.positions().start < start.min(last.positions().end) && last.backed_up.is_complete();
            let is_covered = earlier.last().is_some_and(|before| before.positions().end >= start);
            if has_more && !is_covered {
                break;
            }
            self.0.pop();
        }
        self.0.push(next);
    }

    /// Joins them where that leaves no hole, without those that have lost only what their limits trim routinely.
    fn join(self, present_limits: impl Fn(&Stream) -> Retention) -> Vec<LastSeen> {
        let mut joined: Vec<LastSeen> = Vec::new();
        let Some(last) = self.0.last() else { return joined };
        let present = present_limits(&last.backed_up.stream);
        let tail = last.positions().end;
        let steady = last.steady;
        let first_backup = self.0.first().map(|first| first.backup);
        for mut earlier in self.0.into_iter().rev() {
            if let Some(later) = joined.last_mut() {
                let lost_until = earlier.positions().end.min(later.positions().start);
                if lost_until <= earlier.routine_start_at(present, tail, steady) {
                    later.routinely_trimmed_after = first_backup;
                    break;
                }
                if lost_until == later.positions().start {
                    earlier.backed_up.truncate(later.positions().start);
                    later.trimmed.insert(0, earlier);
                    continue;
                }
                earlier.is_cut_off = true;
                earlier.may_have_expired = later.may_have_expired;
                earlier.due_by_policy = later.due_by_policy;
            }
            joined.push(earlier);
        }
        joined
    }
}

/// By name and time of creation, which a split, a recovery and a restore all keep.
type Streams = BTreeMap<(StreamName, Timestamp), Versions>;

fn extend(streams: &mut Streams, more: Vec<LastSeen>) {
    for seen in more {
        let stream = &seen.backed_up.stream;
        let key = (stream.name().clone(), stream.incarnation().created_at);
        streams.entry(key).or_default().push(seen);
    }
}

/// A backup that was added.
struct Added {
    records: Records,
    number: usize,
    begun_at: SystemTime,
    extractor: usize,
}

/// Reads backups from the oldest to the latest.
pub struct Scan<'a> {
    is_selected: Selector<'a>,
    extractors: Vec<Extractor>,
    last: Option<Added>,
    /// Of the point before the last, if both are in one chain. A source and its fork may be deleted while a point is between
    /// their groups.
    earlier: Records,
    /// The streams that have left a group, were trimmed, or got other limits.
    ended: Streams,
    /// Of the first backup, if that is a point.
    first_policies: Option<Policies>,
    read_bytes: u64,
}

impl<'a> Scan<'a> {
    /// Follows the streams whose names are selected.
    pub fn new(is_selected: &'a dyn Fn(&str) -> bool) -> Self {
        Self {
            is_selected,
            extractors: Vec::new(),
            last: None,
            earlier: Records::default(),
            ended: Streams::new(),
            first_policies: None,
            read_bytes: 0,
        }
    }

    /// One for each chain and each full backup.
    #[must_use]
    pub fn extractors(&self) -> &[Extractor] {
        &self.extractors
    }

    /// About how many bytes of catalogs it has downloaded.
    #[must_use]
    pub fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Reads the next backup or point.
    ///
    /// # Errors
    /// [`BackupError`]. The scan can go on without this backup.
    pub fn add(&mut self, folder: &Folder) -> Result<(), BackupError> {
        let is_same_chain = match self.extractors.last_mut() {
            Some(extractor) => extractor.advance(folder)?,
            None => false,
        };
        if !is_same_chain {
            self.extractors.push(Extractor::open(folder)?);
        }
        let extractor = self.extractors.len() - 1;
        let shared = match &self.last {
            Some(last) if last.extractor == extractor => &last.records,
            _ => &Records::default(),
        };
        let next = Added {
            records: self.extractors[extractor].records(shared, self.is_selected)?,
            number: self.last.as_ref().map_or(0, |last| last.number + 1),
            begun_at: self.extractors[extractor].begun_at(),
            extractor,
        };
        if self.last.is_none() && self.extractors[extractor].is_point() {
            self.first_policies = next.records.groups.first().map(Policies::of);
        }
        self.read_bytes += next.records.read_bytes;
        let ended = self.missing_in(&next.records, next.begun_at)?;
        extend(&mut self.ended, ended);
        self.earlier = match self.last.replace(next) {
            Some(last) if last.extractor == extractor => last.records,
            _ => Records::default(),
        };
        Ok(())
    }

    /// The streams that clients could see in any of the backups, by name and then from the oldest to the latest.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn streams(&self) -> Result<Vec<LastSeen>, BackupError> {
        self.collect(|mut versions| Vec::from_iter(versions.0.pop()))
    }

    /// Likewise, but with the messages that were trimmed since the first backup. Those that cannot be joined to their stream come
    /// before it, as streams that are [cut off](LastSeen::is_cut_off). No restore or recovery may lie between the backups.
    /// `present_limits` gives a stream's limits of today, which decide whether a trim was [routine](LastSeen::routine_start).
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn untrimmed_streams(
        &self,
        present_limits: impl Fn(&Stream) -> Retention,
    ) -> Result<Vec<LastSeen>, BackupError> {
        self.collect(|versions| versions.join(&present_limits))
    }

    fn collect(&self, choose: impl Fn(Versions) -> Vec<LastSeen>) -> Result<Vec<LastSeen>, BackupError> {
        let mut streams = self.ended.clone();
        extend(&mut streams, self.missing_in(&Records::default(), SystemTime::now())?);
        let mut streams = Vec::from_iter(streams.into_values().flat_map(choose));
        streams.sort_by_cached_key(|seen| (seen.backed_up.stream.name().clone(), seen.backup));
        Ok(streams)
    }

    /// The streams of the last backup that are trimmed, have other limits or have left their groups in `next`, which is
    /// from the time `next_at`.
    fn missing_in(&self, next: &Records, next_at: SystemTime) -> Result<Vec<LastSeen>, BackupError> {
        let mut missing = Vec::new();
        let Some(last) = &self.last else { return Ok(missing) };
        let extractor = &self.extractors[last.extractor];
        let elapsed = next_at.duration_since(last.begun_at).unwrap_or_default();
        let no_group = GroupRecords::default();
        for (index, group) in last.records.groups.iter().enumerate() {
            let next_group = next.groups.get(index).unwrap_or(&no_group);
            let then = group.moment(last.begun_at);
            let mut later = next_group.moment(next_at);
            // The clock in a catalog stands still while its group is idle.
            later.steady = later.steady.max(then.steady.plus_seconds(elapsed.as_secs()));
            for (old, new) in group.changes(next_group) {
                let stream = extractor.decode(old)?;
                if !stream.is_visible(then) || is_kept_whole(extractor, &stream, new, then)? {
                    continue;
                }
                let seen = LastSeen {
                    may_have_expired: !stream.is_visible(later) || stream.is_due_for_deletion(later),
                    due_by_policy: (stream.is_visible(later) && stream.is_due_for_deletion(later))
                        .then(|| stream.retention()),
                    is_cut_off: false,
                    routinely_trimmed_after: None,
                    first_retention: match &self.first_policies {
                        Some(policies) if !stream.own_retention().is_limited() => {
                            policies.retention(stream.name().as_str())
                        }
                        _ => stream.retention(),
                    },
                    first_start: stream.readable().start,
                    steady: then.steady,
                    trimmed: Vec::new(),
                    backed_up: extractor.describe(index as u64 + 1, stream, &[&last.records, &self.earlier])?,
                    backup: last.number,
                    begun_at: last.begun_at,
                    // Never true of a point, so it holds for a whole chain.
                    is_of_survivors: extractor.manifest.provenance.is_of_survivors,
                    extractor: last.extractor,
                };
                missing.push(seen);
            }
        }
        Ok(missing)
    }
}

fn is_kept_whole(
    extractor: &Extractor,
    stream: &Stream,
    record: Option<&Record>,
    now: Moment,
) -> Result<bool, BackupError> {
    let Some(record) = record else { return Ok(false) };
    let other = extractor.decode(record)?;
    let is_same = other.is_visible(now) && other.incarnation() == stream.incarnation();
    Ok(is_same && other.readable().start == stream.readable().start && other.retention() == stream.retention())
}
