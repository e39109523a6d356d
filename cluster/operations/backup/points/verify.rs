//! Verifies all points of a chain, and finds those that cannot be restored. Each pack is read once.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::path::PathBuf;

use weir_bucket::Folder;
use weir_storage::StorageError;
use weir_storage::catalog::{self, Content, Record};

use super::super::BackupError;
use super::super::folder::{list_points, point_location};
use super::super::names::Mark;
use super::manifest::{GroupPoint, PointManifest, Span};
use super::pack::{PackFile, Packs};
use super::read::{read_catalog, read_difference};
use super::{ListedPoint, PARALLEL_REQUESTS, POINTS, chain_of, in_parallel};

/// The result of [`verify_points`].
#[derive(Debug, Clone, Default)]
pub struct VerifiedPoints {
    /// The chain's folder.
    pub chain: PathBuf,
    /// Each point, and whether it can be restored.
    pub points: Vec<(ListedPoint, bool)>,
    /// The numbers of the points whose own files are missing.
    pub missing: Vec<u64>,
    /// The damaged files, with the first problem of each.
    pub damaged: BTreeMap<PathBuf, String>,
    /// Whether the last point is damaged, and the chain now has a mark that makes the next point a full copy.
    pub is_ended: bool,
    /// The size of the packs.
    pub bytes: u64,
}

/// Verifies the chain of the point at `location`; `None` for another kind of backup. `progress` gets the size of each part.
///
/// # Errors
/// If a file cannot be read for another reason than damage.
pub fn verify_points(location: &Folder, mut progress: impl FnMut(u64)) -> Result<Option<VerifiedPoints>, BackupError> {
    let Some((chain, _)) = chain_of(location) else {
        return Ok(None);
    };
    // The points are listed first, so that the packs of each are in the later listing.
    let points = list_points(&chain)?;
    let mut verifier = Verifier {
        packs: Packs::list(&chain, Vec::new())?,
        checked: HashMap::new(),
        coverage: Coverage::default(),
        wholes: HashMap::new(),
        result: VerifiedPoints::default(),
        progress: &mut progress,
    };
    for batch in points.chunks(PARALLEL_REQUESTS) {
        let manifests = in_parallel(batch, |point| PointManifest::read(&chain, point));
        for (point, manifest) in batch.iter().zip(manifests) {
            let is_last = points.last() == Some(point);
            let verified = manifest.and_then(|manifest| verifier.verify(manifest, is_last));
            let is_whole = verifier.unless_damaged(verified)? == Some(true);
            verifier.result.points.push((point.clone(), is_whole));
        }
    }
    let mut result = verifier.result;
    let numbers = BTreeSet::from_iter(points.iter().map(|point| point.number));
    let last = numbers.last().copied().unwrap_or(0);
    result.missing = (1..last).filter(|number| !numbers.contains(number)).collect();
    if result.damaged.is_empty() && result.points.iter().any(|(_, is_whole)| !is_whole) {
        let problem = "part of a stream's data is missing from the packs".to_owned();
        result.damaged.insert(chain.path().join(POINTS), problem);
    }
    // Later points would need the same packs. A verifier may lack the permission to write.
    if let Some((last, false)) = result.points.last()
        && !result.damaged.contains_key(point_location(&chain, last)?.path())
    {
        result.is_ended = Mark::Damaged.write(&chain).is_ok();
    }
    // The files may have been put back.
    if matches!(result.points.last(), Some((_, true))) && chain.open(&Mark::Damaged.file()).is_ok() {
        let _ = chain.remove(&Mark::Damaged.file());
    }
    result.chain = chain.path().to_owned();
    Ok(Some(result))
}

/// Positions, by group and stream id.
type Positions = HashMap<(u64, u64), Vec<Range<u64>>>;

/// What some packs have. A restore may choose either of two copies, so a damaged one spoils an intact one.
#[derive(Default)]
struct Coverage {
    intact: Positions,
    damaged: Positions,
}

impl Coverage {
    fn extend(&mut self, other: &Self) {
        for (own, added) in [(&mut self.intact, &other.intact), (&mut self.damaged, &other.damaged)] {
            for (stream, ranges) in added {
                let known = own.entry(*stream).or_default();
                known.extend_from_slice(ranges);
                *known = catalog::normalized(std::mem::take(known));
            }
        }
    }

    /// Whether the packs have all bytes that a record needs. Fails if only a newer Weir can tell.
    fn has(&self, group: u64, record: &Record) -> Result<bool, StorageError> {
        let stream = match record.verify().and_then(|()| record.content()) {
            Ok(Content::Stream(stream)) => stream,
            Err(newer @ StorageError::Newer(_)) => return Err(newer),
            other => return Ok(other.is_ok()),
        };
        let key = (group, stream.incarnation().id);
        let intact = self.intact.get(&key).map_or(&[][..], Vec::as_slice);
        let damaged = self.damaged.get(&key).map_or(&[][..], Vec::as_slice);
        let has_range = |range: Range<u64>| {
            catalog::without(range.clone(), intact).is_empty() && catalog::without(range.clone(), damaged) == [range]
        };
        Ok(stream.stored().into_iter().all(has_range))
    }
}

struct Verifier<'a> {
    /// The packs of the point that is being verified.
    packs: Packs,
    /// What each pack has, by its name.
    checked: HashMap<String, Coverage>,
    /// What `packs` have together.
    coverage: Coverage,
    /// The last whole catalog of each group, and those of its records that lack bytes. Later points only add packs, so the other
    /// records need no second look.
    wholes: HashMap<u64, (Span, Vec<Record>)>,
    result: VerifiedPoints,
    progress: &'a mut dyn FnMut(u64),
}

impl Verifier<'_> {
    /// Notes damage, and returns any other error.
    fn unless_damaged<T>(&mut self, result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(BackupError::Damaged { path, what }) => {
                self.result.damaged.entry(path).or_insert(what);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn verify(&mut self, manifest: PointManifest, is_last: bool) -> Result<bool, BackupError> {
        self.use_packs(manifest.packs)?;
        for (id, group) in (1..).zip(&manifest.groups) {
            // The hash of a catalog takes a pass over all of it, so the earlier points rely on their checksums.
            if is_last {
                read_catalog(&self.packs, group)?;
            }
            if !self.has_group(id, group)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn use_packs(&mut self, files: Vec<PackFile>) -> Result<(), BackupError> {
        // Two jobs that have built on the same point have packs of their own.
        if !files.starts_with(&self.packs.files) {
            self.packs.files.clear();
            self.coverage = Coverage::default();
            self.wholes.clear();
        }
        let known = self.packs.files.len();
        self.packs.files = files;
        for pack in known..self.packs.files.len() {
            let name = self.packs.files[pack].name.clone();
            let coverage = match self.checked.remove(&name) {
                Some(coverage) => coverage,
                None => self.check_pack(pack)?,
            };
            self.coverage.extend(&coverage);
            self.checked.insert(name, coverage);
        }
        Ok(())
    }

    fn check_pack(&mut self, pack: usize) -> Result<Coverage, BackupError> {
        let mut coverage = Coverage::default();
        let mut first_damage = None;
        let checked = self.packs.check(pack, |frame, damage| {
            (self.progress)(frame.span.bytes.end - frame.span.bytes.start);
            let positions = match damage {
                Some(_) => &mut coverage.damaged,
                None => &mut coverage.intact,
            };
            for (id, range) in frame.ranges.iter() {
                positions.entry((frame.group, id)).or_default().push(range);
            }
            first_damage = first_damage.take().or(damage);
            Ok(())
        });
        self.unless_damaged(checked.and(first_damage.map_or(Ok(()), Err)))?;
        self.result.bytes += self.packs.files[pack].bytes;
        Ok(coverage)
    }

    fn has_group(&mut self, id: u64, group: &GroupPoint) -> Result<bool, BackupError> {
        if self.wholes.get(&id).is_none_or(|(span, _)| *span != group.whole) {
            let whole = self.packs.read_sorted(&group.whole)?;
            let lacking = self.lacking(id, whole.records())?;
            self.wholes.insert(id, (group.whole.clone(), lacking));
        }
        let changes = Vec::from_iter(read_difference(&self.packs, group)?.records());
        let changed: HashSet<_> = changes.iter().map(Record::sort_key).collect();
        let lacking = self.wholes.get(&id).into_iter().flat_map(|(_, lacking)| lacking);
        let unchanged = lacking.filter(|record| !changed.contains(&record.sort_key()));
        let doubtful = unchanged.chain(changes.iter().filter(|record| !record.is_removal()));
        Ok(self.lacking(id, doubtful.cloned())?.is_empty())
    }

    /// Those of a group's records whose bytes are not all in the packs.
    fn lacking(&self, id: u64, records: impl Iterator<Item = Record>) -> Result<Vec<Record>, BackupError> {
        let folder = self.packs.folder.path();
        let mut lacking = Vec::new();
        for record in records {
            let is_covered = self.coverage.has(id, &record);
            if !is_covered.map_err(|newer| BackupError::of_import(newer, folder, folder))? {
                lacking.push(record);
            }
        }
        Ok(lacking)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether empty packs cover the record that names a store's format.
    fn has_format(version: &str) -> Result<bool, StorageError> {
        let value = format!("weir-storage {version}");
        let header = [0, 6, 0, 0, 0, value.len() as u8, 0, 0, 0];
        let chunk = [&header[..], b"format", value.as_bytes()].concat();
        let record = Record::take(&mut chunk.into()).unwrap().unwrap();
        Coverage::default().has(1, &record)
    }

    #[test]
    fn newer_record_is_not_taken_for_damage() {
        assert!(matches!(has_format("8"), Ok(true)));
        assert!(matches!(has_format("?"), Ok(false)));
        assert!(matches!(has_format("99"), Err(StorageError::Newer(99))));
    }
}
