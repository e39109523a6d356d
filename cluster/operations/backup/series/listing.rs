//! What is known about a series: the facts that its listing gives, and the [`Details`] that cost further requests.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::SystemTime;

use crate::operations::backup::BackupError;
use crate::operations::backup::names::{self, FILE, Indexed, ListedPoint, Mark, PACKS, POINTS, Retention};

/// Whether a backup can be restored, as far as that shows without reading its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupState {
    /// It has every file of its manifest, in the right size.
    Complete,
    /// It has no manifest: it is being written, or was interrupted.
    Unfinished,
    /// It cannot be restored, for this reason.
    Damaged(String),
    /// It may be intact, but cannot be read, for this reason.
    Unreadable(String),
}

/// One folder of a series: a full backup, or a chain of points.
#[derive(Debug, Clone, Default)]
pub(super) struct Member {
    /// That of its folder, or of the manifest for a backup in the series' own folder.
    pub(super) name: String,
    pub(super) number: Option<u64>,
    /// Whether the permission to list it is missing. It then counts as finished.
    pub(super) is_unlisted: bool,
    pub(super) has_backup_files: bool,
    pub(super) has_manifest: bool,
    pub(super) has_packs: bool,
    pub(super) is_chain: bool,
    pub(super) is_marked_damaged: bool,
    /// There are several of these, and of `last_points`, if an earlier one could not be removed.
    pub(super) retentions: Vec<Retention>,
    pub(super) last_points: Vec<ListedPoint>,
    /// The sizes of its group files.
    pub(super) group_bytes: BTreeMap<u64, u64>,
}

impl Member {
    /// Reads the facts from the names of its files and folders. Only a file has a size.
    pub(super) fn new<'a>(name: &str, files: impl IntoIterator<Item = (&'a str, Option<u64>)>) -> Self {
        let mut member = Self {
            name: name.to_owned(),
            ..Self::default()
        };
        for (file, bytes) in files {
            member.has_backup_files |= names::is_backup_file(file);
            member.has_manifest |= file == FILE;
            member.has_packs |= file == PACKS;
            member.is_chain |= file == POINTS && bytes.is_none();
            if let (Some(group), Some(bytes)) = (names::group_of(file), bytes) {
                member.group_bytes.insert(group, bytes);
            }
            match Mark::parse(file) {
                // Backups that begin together may both number a folder.
                Some(Mark::Number(number)) => member.number = member.number.max(Some(number)),
                Some(Mark::Retention(retention)) => member.retentions.push(retention),
                Some(Mark::LastPoint(point)) => member.last_points.push(point),
                Some(Mark::Damaged) => member.is_marked_damaged = true,
                _ => {}
            }
        }
        member
    }

    pub(super) fn unlisted(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            is_unlisted: true,
            ..Self::default()
        }
    }

    /// The start of its cluster's id. The name of a top-level backup has none.
    pub(super) fn cluster(&self) -> Option<&str> {
        names::cluster_of(&self.name)
    }

    pub(super) fn is_of(&self, cluster: &str) -> bool {
        self.cluster().is_some_and(|start| cluster.starts_with(start))
    }

    pub(super) fn begun_at(&self) -> Option<SystemTime> {
        names::begun_at(&self.name)
    }

    pub(super) fn is_top_level(&self) -> bool {
        self.name == FILE
    }

    pub(super) fn is_finished(&self) -> bool {
        self.has_manifest || self.is_chain || self.is_unlisted
    }

    pub(super) fn retention(&self) -> Option<Retention> {
        self.retentions.iter().copied().reduce(Retention::union)
    }
}

impl Indexed {
    pub(super) fn is_of(&self, cluster: &str) -> bool {
        names::cluster_of(&self.name).is_some_and(|start| cluster.starts_with(start))
    }

    pub(super) fn begun_at(&self) -> Option<SystemTime> {
        names::begun_at(&self.name)
    }
}

/// The facts that one listing of a series and of each of its folders gives.
#[derive(Debug, Clone, Default)]
pub(super) struct Listing {
    pub(super) path: PathBuf,
    /// The backup in the series' own folder. A backup needs an empty folder, so this one is older than the others.
    pub(super) top_level: Option<Member>,
    /// The backups in subfolders, in order.
    pub(super) members: Vec<Member>,
    /// The folders that the series should have. Their numbers alone show no loss, as an abandoned copy uses one up. A series
    /// without points has no index: there, removing the last backup is a way to choose the one before.
    pub(super) index: Vec<Indexed>,
    retention_copies: Vec<(Retention, String)>,
}

impl Listing {
    /// Reads the facts from the series' own folder. The members are still missing.
    pub(super) fn new<'a>(path: PathBuf, files: impl Iterator<Item = (&'a str, Option<u64>)> + Clone) -> Self {
        let mut listing = Self {
            path,
            ..Self::default()
        };
        let top_level = Member::new(FILE, files.clone());
        if top_level.has_backup_files {
            listing.top_level = Some(top_level);
        }
        for (file, _) in files {
            match Mark::parse(file) {
                Some(Mark::Indexed(folder)) => listing.index.push(folder),
                Some(Mark::RetentionCopy(retention, cluster)) => listing.retention_copies.push((retention, cluster)),
                _ => {}
            }
        }
        listing
    }

    /// Puts members that are sorted by name into the order in which they began.
    ///
    /// Older releases write no number, and a new backup first numbers the unnumbered ones. So a backup without a number was made
    /// after all numbered ones, unless it has lost its number. It then goes by the index, or by its name.
    pub(super) fn ordered(&self, mut members: Vec<Member>, details: &impl Details) -> Vec<Member> {
        let chains = members.iter().filter(|member| member.is_chain);
        let indexed = self.index.iter().map(|folder| &folder.name);
        let last_with_points = chains.map(|chain| &chain.name).chain(indexed).max().cloned();
        let last_numbered = members.iter().rposition(|member| member.number.is_some());
        // Every release that records this time also writes a number.
        let is_of_recent_release = |member: &Member| {
            let summary = details.summary(&Choice::whole(member));
            summary.is_some_and(|summary| summary.completed_at.is_some())
        };
        let mut previous = 0;
        for (position, member) in members.iter_mut().enumerate() {
            if member.number.is_none() {
                let has_lost_number = Some(&member.name) <= last_with_points.as_ref()
                    || (Some(position) < last_numbered && is_of_recent_release(member));
                if has_lost_number {
                    member.number = Some(self.indexed(&member.name).map_or(previous, |folder| folder.number));
                }
            }
            previous = member.number.unwrap_or(previous);
        }
        // The sort is stable.
        members.sort_by_key(|member| member.number.unwrap_or(u64::MAX));
        members
    }

    /// All backups, in order.
    pub(super) fn all(&self) -> impl Iterator<Item = &Member> {
        self.top_level.iter().chain(&self.members)
    }

    /// The finished backups in subfolders, in order.
    pub(super) fn finished(&self) -> impl DoubleEndedIterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_finished())
    }

    pub(super) fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }

    /// The backups in subfolders that began before a member.
    pub(super) fn before(&self, member: &Member) -> &[Member] {
        let position = self.members.iter().position(|other| other.name == member.name);
        &self.members[..position.unwrap_or(0)]
    }

    /// The backups of a member's cluster, in order, up to and including that member.
    pub(super) fn own_up_to<'a>(&'a self, last: &'a Member) -> Vec<&'a Member> {
        let earlier = self
            .before(last)
            .iter()
            .filter(|member| member.cluster() == last.cluster());
        earlier.chain([last]).collect()
    }

    pub(super) fn indexed(&self, name: &str) -> Option<&Indexed> {
        self.index.iter().find(|folder| folder.name == name)
    }

    /// The folders of the index that are gone, or have lost the files that made them finished.
    pub(super) fn missing(&self) -> impl Iterator<Item = &Indexed> {
        self.index
            .iter()
            .filter(|folder| !self.member(&folder.name).is_some_and(Member::is_finished))
    }

    /// Whether a member is being written or was interrupted. An unfinished one in the index has lost files instead.
    pub(super) fn was_never_finished(&self, member: &Member) -> bool {
        !member.is_finished() && self.indexed(&member.name).is_none()
    }

    pub(super) fn retention_copies(&self, cluster: &str) -> impl Iterator<Item = Retention> {
        let own = self
            .retention_copies
            .iter()
            .filter(move |(_, start)| cluster.starts_with(start));
        own.map(|(retention, _)| *retention)
    }

    pub(super) fn path_of(&self, member: &Member) -> PathBuf {
        if member.is_top_level() {
            self.path.clone()
        } else {
            self.path.join(&member.name)
        }
    }
}

/// Something to restore: a full backup, or one point of a chain.
#[derive(Debug, Clone)]
pub(super) struct Choice<'a> {
    pub(super) member: &'a Member,
    pub(super) point: Option<ListedPoint>,
}

impl<'a> Choice<'a> {
    pub(super) fn whole(member: &'a Member) -> Self {
        Self { member, point: None }
    }
}

/// What decisions need of the manifest of a backup or a point.
#[derive(Debug, Clone, Default)]
pub(super) struct Summary {
    pub(super) cluster: String,
    pub(super) begun_at: Option<SystemTime>,
    /// Earlier releases record neither this nor `run`.
    pub(super) completed_at: Option<SystemTime>,
    /// From its exact beginning until it was complete.
    pub(super) run: Option<Range<SystemTime>>,
    /// Whether its cluster was neither restored nor copied from another one. Earlier releases record that only in points.
    pub(super) began_empty: Option<bool>,
    /// The id of the cluster whose data its cluster has begun with.
    pub(super) original: Option<String>,
    /// Whether its cluster was a copy that had not been promoted.
    pub(super) is_of_copy: bool,
}

/// The facts that are too costly to fetch for every member, so that a decision asks for those that it needs.
pub(super) trait Details {
    /// The points of a chain, in order, with the last one even if its file is missing.
    fn points(&self, chain: &Member) -> Result<Vec<ListedPoint>, BackupError>;

    /// `None` if the manifest cannot be read.
    fn summary(&self, choice: &Choice<'_>) -> Option<Summary>;

    /// The state of a backup, or of a chain's last point.
    fn state(&self, member: &Member) -> BackupState;
}
