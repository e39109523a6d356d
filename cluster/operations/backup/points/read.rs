//! Reads the state at a point.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use std::sync::OnceLock;

use weir_bucket::Folder;
use weir_storage::catalog::{Assembled, Assembler, Content, Piece, Record};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::super::{BackupError, Manifest};
use super::catalog::{Catalog, Sorted};
use super::manifest::{GroupPoint, PointManifest, Span};
use super::pack::{Frame, Packs};
use super::{PARALLEL_REQUESTS, chain_of, in_parallel};

/// Sorted positions, by the id of their stream.
pub(in super::super) type Wanted = BTreeMap<u64, Vec<Range<u64>>>;

/// A point that is open for reading.
pub(in super::super) struct Point {
    location: Folder,
    packs: Packs,
    groups: Vec<GroupPoint>,
    index: OnceLock<Index>,
}

/// Where each group's whole catalog is.
#[derive(Default)]
pub(in super::super) struct WholeCatalogs(Vec<Span>);

/// The indexes of all packs. A damaged pack matters only if it had bytes that are still needed.
struct Index {
    frames: Vec<Frame>,
    first_damage: Option<String>,
}

pub(super) fn read_catalog(packs: &Packs, group: &GroupPoint) -> Result<Catalog, BackupError> {
    let catalog = Catalog {
        whole: packs.read_sorted(&group.whole)?,
        difference: read_difference(packs, group)?,
    };
    if catalog.digest() != group.digest {
        return Err(packs.damaged(group.whole.pack, "a catalog of streams does not match its checksum"));
    }
    Ok(catalog)
}

pub(super) fn read_difference(packs: &Packs, group: &GroupPoint) -> Result<Sorted, BackupError> {
    let difference = group.difference.as_ref().map(|span| packs.read_sorted(span));
    Ok(difference.transpose()?.unwrap_or_default())
}

impl Point {
    /// `None` if `location` is another kind of backup.
    pub(in super::super) fn open(location: &Folder) -> Result<Option<Self>, BackupError> {
        let Some((chain, point)) = chain_of(location) else {
            return Ok(None);
        };
        let manifest = PointManifest::read(&chain, &point)?;
        Ok(Some(Self {
            location: location.clone(),
            packs: Packs::list(&chain, manifest.packs)?,
            groups: manifest.groups,
            index: OnceLock::new(),
        }))
    }

    /// Goes on to another point, and keeps the packs of this one. `None` if `location` is not in the same chain.
    pub(in super::super) fn advance(&mut self, location: &Folder) -> Result<Option<Manifest>, BackupError> {
        let mut manifest = match chain_of(location) {
            Some((chain, point)) if location.path().parent() == self.location.path().parent() => {
                PointManifest::read(&chain, &point)?
            }
            _ => return Ok(None),
        };
        // The points of two jobs at once number their packs differently.
        let numbers = self.packs.include(manifest.packs);
        for group in &mut manifest.groups {
            for span in group.difference.iter_mut().chain([&mut group.whole]) {
                // Reading a pack that is not listed reports the damage.
                span.pack = numbers.get(span.pack).copied().unwrap_or(usize::MAX);
            }
        }
        self.location = location.clone();
        self.groups = manifest.groups;
        self.index = OnceLock::new();
        Ok(Some(manifest.backup))
    }

    /// A name that identifies the chain, wherever its folder is.
    pub(in super::super) fn first_pack(&self) -> Option<&str> {
        self.packs.files.first().map(|file| file.name.as_str())
    }

    pub(in super::super) fn whole_catalogs(&self) -> WholeCatalogs {
        WholeCatalogs(self.groups.iter().map(|group| group.whole.clone()).collect())
    }

    /// For each group, the whole catalog unless it is known, and the difference from it.
    pub(in super::super) fn read_catalogs(
        &self,
        known: &WholeCatalogs,
    ) -> Result<Vec<(Option<Sorted>, Sorted)>, BackupError> {
        let read = |&(index, group): &(usize, &GroupPoint)| {
            if known.0.get(index) == Some(&group.whole) {
                return Ok((None, read_difference(&self.packs, group)?));
            }
            read_catalog(&self.packs, group).map(|catalog| (Some(catalog.whole), catalog.difference))
        };
        let groups = Vec::from_iter(self.groups.iter().enumerate());
        groups
            .chunks(PARALLEL_REQUESTS)
            .flat_map(|batch| in_parallel(batch, read))
            .collect()
    }

    /// The cluster's epoch at this point.
    pub(in super::super) fn epoch(&self) -> Option<u64> {
        self.groups.first().map(|group| group.history.epoch)
    }

    /// Where a group's log stood at this point.
    pub(in super::super) fn history(&self, group: u64) -> Option<super::LogHistory> {
        self.group(group).ok().map(|group| group.history)
    }

    fn damaged(&self, what: String) -> BackupError {
        let path = self.location.path().to_owned();
        BackupError::Damaged { path, what }
    }

    fn group(&self, group: u64) -> Result<&GroupPoint, BackupError> {
        let point = (1..).zip(&self.groups).find(|(id, _)| *id == group);
        let (_, point) = point.ok_or_else(|| self.damaged(format!("it has no group {group}")))?;
        Ok(point)
    }

    /// Visits the records of a group's catalog.
    pub(in super::super) fn visit_catalog(
        &self,
        group: u64,
        visit: impl FnMut(Record) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        read_catalog(&self.packs, self.group(group)?)?
            .records()
            .try_for_each(visit)
    }

    /// Visits a group's store as the chunks of an export, and the objects that those refer to.
    pub(in super::super) fn export(
        &self,
        group: u64,
        mut visit: impl FnMut(Assembled) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let path = self.location.path();
        let invalid = |error| BackupError::of_import(error, path, path);
        let seed = xxh3_64_with_seed(self.group(group)?.digest.as_bytes(), group);
        let mut assembler = Assembler::new(seed);
        let mut wanted = Wanted::new();
        self.visit_catalog(group, |record| {
            if let Content::Stream(stream) = record.content().map_err(invalid)? {
                wanted.insert(stream.incarnation().id, stream.stored());
            }
            assembler.put_record(&record).map_err(invalid)?;
            assembler.take().into_iter().try_for_each(&mut visit)
        })?;
        let mut pieces = self.all_pieces(group, &wanted)?;
        while let Some(batch) = pieces.next_batch()? {
            for piece in batch {
                assembler.put_piece(&piece);
                assembler.take().into_iter().try_for_each(&mut visit)?;
            }
        }
        assembler.finish().into_iter().try_for_each(visit)
    }

    /// The wanted bytes of a group. Fails unless the packs have all of them.
    pub(in super::super) fn all_pieces(&self, group: u64, wanted: &Wanted) -> Result<Pieces, BackupError> {
        let pieces = self.pieces(group, wanted)?;
        if pieces.is_complete {
            return Ok(pieces);
        }
        let cause = self
            .index()?
            .first_damage
            .as_deref()
            .unwrap_or("no pack contains the data");
        Err(self.damaged(format!("data of group {group} is missing, because {cause}")))
    }

    /// Those of the wanted bytes that the packs have.
    pub(in super::super) fn pieces(&self, group: u64, wanted: &Wanted) -> Result<Pieces, BackupError> {
        let frames = &self.index()?.frames;
        let mut sources: HashMap<u64, Vec<Source>> = HashMap::new();
        for (frame_number, frame) in frames.iter().enumerate().filter(|(_, frame)| frame.group == group) {
            for (range_number, (id, positions)) in frame.ranges.iter().enumerate() {
                if wanted.contains_key(&id) {
                    let place = (frame_number, range_number);
                    sources.entry(id).or_default().push(Source { positions, place });
                }
            }
        }
        let mut plan = Plan::default();
        for (id, ranges) in wanted {
            plan.add_stream(*id, ranges, sources.remove(id).unwrap_or_default());
        }
        let steps = plan.steps.into_iter();
        Ok(Pieces {
            packs: self.packs.clone(),
            steps: steps
                .map(|((_, frame), parts)| (frames[frame].clone(), parts))
                .collect(),
            is_complete: !plan.has_gap,
        })
    }

    fn index(&self) -> Result<&Index, BackupError> {
        if let Some(index) = self.index.get() {
            return Ok(index);
        }
        let mut frames = Vec::new();
        let mut first_damage = None;
        for batch in Vec::from_iter(0..self.packs.files.len()).chunks(PARALLEL_REQUESTS) {
            for result in in_parallel(batch, |pack| self.packs.read_index(*pack)) {
                match result {
                    Ok(indexed) => frames.extend(indexed),
                    Err(BackupError::Damaged { path, what }) => {
                        first_damage.get_or_insert_with(|| format!("{} is damaged: {what}", path.display()));
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(self.index.get_or_init(|| Index { frames, first_damage }))
    }
}

/// A range of a stream that a frame has.
struct Source {
    positions: Range<u64>,
    /// The number of the frame, and that of the range within it.
    place: (usize, usize),
}

/// Which parts to take from which frames. Packs are read from first to last, but each stream's bytes must come in order. So a
/// stream whose next bytes lie further back continues in another pass.
#[derive(Default)]
struct Plan {
    /// By pass and frame.
    steps: BTreeMap<(usize, usize), Parts>,
    has_gap: bool,
}

/// Positions with the id of their stream, sorted.
type Parts = Vec<(u64, Range<u64>)>;

impl Plan {
    /// Streams must be added in the order of their ids.
    fn add_stream(&mut self, id: u64, wanted: &[Range<u64>], mut sources: Vec<Source>) {
        sources.sort_by_key(|source| source.positions.start);
        let mut sources = sources.into_iter().peekable();
        let mut pass = 0;
        let mut last_place = (0, 0);
        for range in wanted {
            let mut at = range.start;
            while at < range.end {
                while sources.next_if(|source| source.positions.end <= at).is_some() {}
                let Some(source) = sources.peek().filter(|source| source.positions.start < range.end) else {
                    self.has_gap = true;
                    break;
                };
                self.has_gap |= source.positions.start > at;
                if source.place < last_place {
                    pass += 1;
                }
                last_place = source.place;
                let part = at.max(source.positions.start)..range.end.min(source.positions.end);
                at = part.end;
                self.steps.entry((pass, source.place.0)).or_default().push((id, part));
            }
        }
    }
}

/// Pieces of a group's streams. Those of one stream come in the order of their positions.
pub(in super::super) struct Pieces {
    packs: Packs,
    steps: VecDeque<(Frame, Parts)>,
    is_complete: bool,
}

impl Pieces {
    /// The next pieces; `None` after the last.
    pub(in super::super) fn next_batch(&mut self) -> Result<Option<Vec<Piece>>, BackupError> {
        if self.steps.is_empty() {
            return Ok(None);
        }
        let frames = self.packs.read_frames(self.steps.iter().map(|(frame, _)| frame))?;
        let steps = self.steps.drain(..frames.len());
        let mut batch = Vec::new();
        for (pieces, (_, parts)) in frames.into_iter().zip(steps) {
            for piece in pieces? {
                let first = parts.partition_point(|(id, _)| *id < piece.stream_id());
                let own = parts[first..].iter().take_while(|(id, _)| *id == piece.stream_id());
                batch.extend(own.filter_map(|(_, positions)| piece.part(positions)));
            }
        }
        Ok(Some(batch))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(wanted: &[Range<u64>], frames: &[Range<u64>]) -> (Vec<(usize, Range<u64>)>, bool) {
        let source = |(frame, positions): (usize, &Range<u64>)| Source {
            positions: positions.clone(),
            place: (frame, 0),
        };
        let mut plan = Plan::default();
        plan.add_stream(1, wanted, frames.iter().enumerate().map(source).collect());
        let parts = |((_, frame), parts): (_, Parts)| parts.into_iter().map(move |(_, part)| (frame, part));
        (plan.steps.into_iter().flat_map(parts).collect(), plan.has_gap)
    }

    #[test]
    fn plan_takes_each_byte_once_and_in_order() {
        let frames = [20..30, 0..12, 5..20, 30..40];
        let expected = vec![(1, 2..12), (2, 12..15), (0, 25..30), (3, 30..35)];
        assert_eq!(plan(&[2..15, 25..35], &frames), (expected, false));
    }

    #[test]
    fn plan_reports_gap_anywhere() {
        for frames in [[1..5, 5..9], [0..4, 5..9], [0..5, 5..8]] {
            let (_, has_gap) = plan(&[0..7, 8..9], &frames);
            assert!(has_gap, "{frames:?}");
        }
    }
}
