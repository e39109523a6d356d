//! Continues a chain: drafts a point, and publishes it.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::SystemTime;

use weir_bucket::Folder;
use weir_journal::RealDisk;

use super::super::folder::{list_points, list_points_after, point_location, remove_backup};
use super::super::names::{self, FILE, Mark, UNFINISHED_FILE};
use super::super::slots::{INCONSISTENT, Ownerships};
use super::super::{BackupError, GroupFile, Manifest, Target, failed};
use super::catalog::Catalog;
use super::copy::{GroupCopy, IncomingCatalog};
use super::manifest::{GroupPoint, PointManifest};
use super::pack::{PackFile, Packs};
use super::read::read_catalog;
use super::write::{PackWriter, create_subfolder, sync};
use super::{FORMAT, ListedPoint, LogHistory, POINTS, PointError, subfolder};
use crate::base::disk::write_atomically;

/// A chain that a job writes to.
pub struct Chain {
    name: String,
    folder: Folder,
    cluster: String,
    /// Holds a new chain's folder until it has a point.
    target: Option<Target>,
    last: Option<ListedPoint>,
    packs: Packs,
    groups: Groups,
    /// When the draft began that was accepted last.
    accepted_begun_at: SystemTime,
    unpublished_bytes: u64,
    successor_begun_at: Option<SystemTime>,
    lost_points: Vec<PathBuf>,
}

/// The groups at the last point, or as far as a draft has copied them since.
#[derive(Clone, Default)]
struct Groups {
    points: BTreeMap<u64, GroupPoint>,
    /// Those that were needed so far. A group without changes needs none.
    catalogs: BTreeMap<u64, Catalog>,
}

/// Whether a series has a chain that can be continued.
pub enum Resumed {
    /// The chain that the next point belongs to.
    Chain(Box<Chain>),
    /// There is none, as the series has no backup of the cluster, or its last one has no points.
    None,
    /// The last chain cannot be continued, for this reason.
    Damaged(String),
}

impl Chain {
    /// Begins a chain in the folder of `target`.
    pub(in super::super) fn begin(
        name: String,
        target: Target,
        cluster: &str,
        now: SystemTime,
    ) -> Result<Self, BackupError> {
        let folder = target.folder().clone();
        Ok(Self {
            name,
            cluster: cluster.to_owned(),
            target: Some(target),
            last: None,
            packs: Packs::list(&folder, Vec::new())?,
            groups: Groups::default(),
            accepted_begun_at: now,
            unpublished_bytes: 0,
            successor_begun_at: None,
            lost_points: Vec::new(),
            folder,
        })
    }

    /// Opens a chain, and checks that it has all its packs. `known` saves reading it, unless another job has added a point.
    pub(in super::super) fn resume(
        name: &str,
        folder: Folder,
        cluster: &str,
        known: Option<Self>,
        successor_begun_at: Option<SystemTime>,
    ) -> Result<Resumed, BackupError> {
        let resumed = match known {
            Some(chain) if chain.name == name && list_points_after(&folder, chain.last.as_ref())?.is_empty() => {
                chain.relisted()
            }
            _ => Self::open(name.to_owned(), folder, cluster),
        };
        match resumed.map_err(PointError::of_chain) {
            Ok(mut chain) => {
                chain.successor_begun_at = successor_begun_at;
                Ok(Resumed::Chain(Box::new(chain)))
            }
            Err(PointError::Folder(error)) => Err(error),
            Err(reason) => Ok(Resumed::Damaged(reason.to_string())),
        }
    }

    fn open(name: String, folder: Folder, cluster: &str) -> Result<Self, BackupError> {
        let (last, manifest, lost_points) = last_point(&folder)?;
        if manifest.backup.cluster != cluster {
            return Err(super::damaged(&folder, POINTS, "it belongs to another cluster"));
        }
        let groups = Groups {
            points: (1..).zip(manifest.groups).collect(),
            catalogs: BTreeMap::new(),
        };
        Ok(Self {
            name,
            cluster: cluster.to_owned(),
            target: None,
            last: Some(last),
            packs: complete_packs(&folder, manifest.packs)?,
            groups,
            accepted_begun_at: SystemTime::UNIX_EPOCH,
            unpublished_bytes: 0,
            successor_begun_at: None,
            lost_points,
            folder,
        })
    }

    fn relisted(self) -> Result<Self, BackupError> {
        let packs = complete_packs(&self.folder, self.packs.files)?;
        Ok(Self { packs, ..self })
    }

    /// The name of its folder in the series.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The id of its cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Whether a point of it is published.
    #[must_use]
    pub fn has_points(&self) -> bool {
        self.last.is_some()
    }

    /// The files of its latest points that could not be read when it was opened.
    pub fn take_lost_points(&mut self) -> Vec<PathBuf> {
        std::mem::take(&mut self.lost_points)
    }

    /// Whether a pack is known to be missing.
    #[must_use]
    pub(in super::super) fn lacks_packs(&self) -> bool {
        let packs = complete_packs(&self.folder, self.packs.files.clone());
        matches!(packs, Err(BackupError::Damaged { .. }))
    }

    /// When its full copy began.
    #[must_use]
    pub fn begun_at(&self) -> Option<SystemTime> {
        names::begun_at(&self.name)
    }

    /// When a later full copy began that was unfinished when this chain was resumed.
    #[must_use]
    pub(in super::super) fn successor_begun_at(&self) -> Option<SystemTime> {
        self.successor_begun_at
    }

    /// Begins the next point.
    #[must_use]
    pub fn draft(&self) -> Draft {
        Draft {
            begun_at: SystemTime::now(),
            cluster: self.cluster.clone(),
            writer: PackWriter::new(self.packs.clone(), self.next_number()),
            groups: self.groups.clone(),
            ownerships: Ownerships::default(),
        }
    }

    /// Whether its cluster was neither restored nor copied from another one.
    pub(in super::super) fn began_empty(&self) -> bool {
        self.groups.points.values().any(GroupPoint::began_empty)
    }

    pub(in super::super) fn next_number(&self) -> u64 {
        self.last.as_ref().map_or(1, |last| last.number + 1)
    }

    /// Verifies a draft's packs, and makes it the state that [`Chain::publish`] and later drafts go by.
    ///
    /// # Errors
    /// If a group is missing, or the packs were not stored. The draft's files are then removed.
    pub fn accept(&mut self, mut draft: Draft) -> Result<(), BackupError> {
        let stored = if draft.is_whole() && draft.ownerships.len() == draft.groups.points.len() {
            draft.writer.end_rows().and_then(|()| draft.writer.end_pack())
        } else {
            Err(failed(self.folder.path(), io::Error::other(INCONSISTENT)))
        };
        if let Err(error) = stored {
            draft.abandon();
            return Err(error);
        }
        let added = draft.writer.packs.files.iter().skip(self.packs.files.len());
        self.unpublished_bytes += added.map(|file| file.bytes).sum::<u64>();
        self.packs = draft.writer.packs;
        self.groups = draft.groups;
        self.accepted_begun_at = draft.begun_at;
        Ok(())
    }

    /// The size of what was accepted since the last point.
    #[must_use]
    pub fn unpublished_bytes(&self) -> u64 {
        self.unpublished_bytes
    }

    /// Makes the accepted state a point, and fills in the groups and the times of `manifest`. Returns the point and its path.
    ///
    /// # Errors
    /// If the point cannot be written, or its packs have been removed meanwhile.
    pub fn publish(&mut self, manifest: &mut Manifest) -> Result<(ListedPoint, Folder), PointError> {
        let file = |group: &GroupPoint| GroupFile {
            bytes: group.payload_bytes,
            checksum: crc32c::crc32c(group.digest.as_bytes()),
        };
        manifest.groups = self.groups.points.values().map(file).collect();
        let point = ListedPoint::new(self.next_number(), SystemTime::now());
        manifest.provenance.set_run(self.accepted_begun_at..point.completed_at);
        let groups = self.groups.points.values().cloned().collect();
        let contents = PointManifest::new(manifest.clone(), self.packs.files.clone(), groups);
        let points = subfolder(&self.folder, POINTS)?;
        let written = write_point(&points, &point.name, &contents);
        written.map_err(|source| failed(points.path(), source))?;
        // A job that removes the chain removes its points again after its packs. So one of the two sees the other.
        let verified =
            PointManifest::read(&self.folder, &point).and_then(|_| complete_packs(&self.folder, contents.packs));
        if let Err(error) = verified {
            if matches!(error, BackupError::Damaged { .. }) {
                let _ = points.remove(&point.name);
            }
            return Err(PointError::of_chain(error));
        }
        self.unpublished_bytes = 0;
        let previous = self.last.replace(point.clone());
        if self.target.take().is_some() {
            self.mark_format()
                .map_err(|source| failed(self.folder.path(), source))?;
        }
        self.mark_last(&point, previous)
            .map_err(|source| failed(self.folder.path(), source))?;
        let location = point_location(&self.folder, &point)?;
        Ok((point, location))
    }

    fn mark_last(&self, point: &ListedPoint, previous: Option<ListedPoint>) -> io::Result<()> {
        Mark::LastPoint(point.clone()).write(&self.folder)?;
        if let Some(previous) = previous {
            // A mark that stays does no harm.
            let _ = self.folder.remove(&Mark::LastPoint(previous).file());
        }
        Ok(())
    }

    /// Without this file, an earlier release would take the chain for unfinished, and restore an older backup.
    fn mark_format(&self) -> io::Result<()> {
        self.folder
            .write(FILE, format!("{{\"format\":{FORMAT}}}\n").as_bytes())?;
        // With credentials that may write but not delete, the mark stays. That does no harm.
        let _ = self.folder.remove(UNFINISHED_FILE);
        sync(&self.folder)?;
        // The directory's own entry must be durable before older backups are removed. Its parent may be unreadable.
        let _ = self.folder.parent().as_ref().map(sync);
        Ok(())
    }

    /// Removes the chain unless it has a point.
    pub fn abandon(mut self) {
        if self.target.take().is_some() && list_points(&self.folder).is_ok_and(|points| points.is_empty()) {
            let _ = remove_backup(&self.folder);
        }
    }
}

fn write_point(points: &Folder, name: &str, contents: &PointManifest) -> io::Result<()> {
    let bytes = contents.encode()?;
    create_subfolder(points)?;
    if points.is_bucket() {
        points.write(name, &bytes)
    } else {
        write_atomically(&RealDisk, points.path(), name, &bytes)
    }
}

/// The last point, the last intact manifest, and the paths of those after it. A point does not depend on earlier manifests.
fn last_point(chain: &Folder) -> Result<(ListedPoint, PointManifest, Vec<PathBuf>), BackupError> {
    let points = list_points(chain)?;
    let mut lost = Vec::new();
    for point in points.iter().rev() {
        match (PointManifest::read(chain, point), points.last()) {
            (Ok(manifest), Some(last)) => return Ok((last.clone(), manifest, lost)),
            (Err(BackupError::Damaged { path, .. }), _) => lost.push(path),
            (Ok(_), None) => {}
            (Err(error), _) => return Err(error),
        }
    }
    Err(super::damaged(chain, POINTS, "it has no intact point"))
}

fn complete_packs(chain: &Folder, files: Vec<PackFile>) -> Result<Packs, BackupError> {
    let packs = Packs::list(chain, files)?;
    packs.require_all()?;
    Ok(packs)
}

/// The manifest of the last of a chain's `points`, if the files that it lists are there.
pub(in super::super) fn check_last(chain: &Folder, points: &[ListedPoint]) -> Result<Manifest, BackupError> {
    let last = points
        .last()
        .ok_or_else(|| super::damaged(chain, POINTS, "it is empty"))?;
    let manifest = PointManifest::read(chain, last)?;
    complete_packs(chain, manifest.packs)?;
    Ok(manifest.backup)
}

/// A point that is being written.
pub struct Draft {
    begun_at: SystemTime,
    cluster: String,
    writer: PackWriter,
    groups: Groups,
    ownerships: Ownerships,
}

impl Draft {
    /// Where a group's log stood when the chain last took something from it.
    #[must_use]
    pub fn history(&self, group: u64) -> Option<LogHistory> {
        self.groups.points.get(&group).map(|point| point.history)
    }

    /// Begins to receive a group whose log has come to `history`.
    ///
    /// # Errors
    /// If the cluster was recovered since another group was copied.
    pub fn begin_group(&self, group: u64, history: LogHistory) -> Result<IncomingCatalog, PointError> {
        if self
            .groups
            .points
            .values()
            .any(|other| other.history.epoch != history.epoch)
        {
            return Err(PointError::NeedsFullCopy("the cluster was recovered".to_owned()));
        }
        Ok(IncomingCatalog::new(&self.cluster, group, history))
    }

    /// Ends a group's catalog, and finds what the chain lacks of its payload.
    ///
    /// # Errors
    /// [`PointError`].
    pub fn compare(&mut self, catalog: IncomingCatalog) -> Result<GroupCopy, PointError> {
        let (mut copy, tier) = catalog.finish()?;
        // The rows of a failed attempt get a frame of their own, as this one may repeat them.
        self.writer.end_rows()?;
        let previous = self.groups.points.get(&copy.group);
        copy.payload_bytes = previous.map_or(0, |previous| previous.payload_bytes);
        if previous.is_none_or(|previous| previous.digest != copy.digest) {
            let previous = self.catalog(copy.group)?;
            copy.compare(&previous, &tier)?;
        }
        Ok(copy)
    }

    /// A group's catalog at the last point. That of a new group is empty.
    fn catalog(&mut self, group: u64) -> Result<Catalog, PointError> {
        if let Some(catalog) = self.groups.catalogs.get(&group) {
            return Ok(catalog.clone());
        }
        let point = self.groups.points.get(&group);
        let catalog = point.map(|point| read_catalog(&self.writer.packs, point)).transpose();
        let catalog = catalog.map_err(PointError::of_chain)?.unwrap_or_default();
        self.groups.catalogs.insert(group, catalog.clone());
        Ok(catalog)
    }

    /// Takes the next bytes of the download of a group's payload.
    ///
    /// # Errors
    /// [`PointError`].
    pub fn put_payload(&mut self, copy: &mut GroupCopy, bytes: &[u8]) -> Result<(), PointError> {
        copy.put(bytes, &mut self.writer)
    }

    /// Stores a group's catalog, once all of its payload is stored.
    ///
    /// # Errors
    /// [`PointError`].
    pub fn finish_group(&mut self, copy: GroupCopy) -> Result<(), PointError> {
        copy.require_complete()?;
        let point = match self.groups.points.get(&copy.group).cloned() {
            Some(previous) if previous.digest == copy.digest => GroupPoint {
                history: copy.history,
                ..previous
            },
            previous => self.put_catalog(&copy, previous)?,
        };
        self.groups.points.insert(copy.group, point);
        self.ownerships.insert(copy.group, copy.ownership);
        Ok(())
    }

    /// Stores a difference from the last whole catalog, until those add up to the size of a whole one.
    fn put_catalog(&mut self, copy: &GroupCopy, previous: Option<GroupPoint>) -> Result<GroupPoint, PointError> {
        let whole = Catalog {
            whole: copy.catalog.clone(),
            ..Catalog::default()
        };
        let mut relative = None;
        if let Some(previous) = previous {
            let catalog = Catalog::relative_to(&self.catalog(copy.group)?.whole, &copy.catalog);
            let total_bytes = previous.difference_bytes + catalog.difference.bytes();
            if (1..copy.catalog.bytes()).contains(&total_bytes) && catalog.digest() == copy.digest {
                relative = Some((catalog, previous.whole, total_bytes));
            }
        }
        let (catalog, whole, difference_bytes) = match relative {
            Some(relative) => relative,
            None => (whole, self.writer.put_sorted(copy.group, &copy.catalog)?, 0),
        };
        let mut difference = None;
        if catalog.difference.bytes() > 0 {
            difference = Some(self.writer.put_sorted(copy.group, &catalog.difference)?);
        }
        self.groups.catalogs.insert(copy.group, catalog);
        Ok(GroupPoint {
            history: copy.history,
            digest: copy.digest.clone(),
            payload_bytes: copy.payload_bytes,
            whole,
            difference,
            difference_bytes,
        })
    }

    /// See [`Target::is_whole`].
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.ownerships.is_whole()
    }

    /// See [`Target::is_outdated`].
    #[must_use]
    pub fn is_outdated(&self, group: u64, slots: usize, has_children: bool) -> bool {
        self.ownerships.is_outdated(group, slots, has_children)
    }

    /// Removes what it has written.
    pub fn abandon(self) {
        self.writer.abandon();
    }
}
