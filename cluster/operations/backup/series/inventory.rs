//! Lists a series once, and fetches the details that decisions ask for, each at most once.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::PathBuf;
use std::time::SystemTime;

use weir_bucket::{Entry, Folder};

use super::listing::{BackupState, Choice, Details, Listing, Member, Summary};
use crate::operations::backup::folder::{
    PARALLEL_REQUESTS, entries, entries_if_allowed, in_parallel, list_points_with, point_location, subfolder,
};
use crate::operations::backup::names::{self, FILE, ListedPoint, PACKS};
use crate::operations::backup::points::{PointManifest, check_last};
use crate::operations::backup::target::find_bad_file;
use crate::operations::backup::{BackupError, Manifest, failed};

/// A backup in a listing.
#[derive(Debug, Clone)]
pub struct ListedBackup {
    /// The name of the backup's folder, or `backup.json` for a backup in the series' own folder.
    pub name: String,
    /// When it began, in RFC 3339, by the clock of the command that made it.
    pub begun_at: Option<String>,
    /// The cluster's id. Without a manifest, only the start of it is known.
    pub cluster: Option<String>,
    /// The total size of the group files or packs that exist.
    pub bytes: u64,
    /// The state, according to the manifest and the sizes of the files.
    /// That of a chain is the state of its last point.
    pub state: BackupState,
    /// The points of a chain, in order.
    pub points: Vec<ListedPoint>,
    /// Whether it was made without a majority. Earlier releases do not record this.
    pub is_of_survivors: bool,
}

impl ListedBackup {
    /// Whether it is in the series' own folder.
    #[must_use]
    pub fn is_top_level(&self) -> bool {
        self.name == FILE
    }

    /// Its folder, relative to the series.
    #[must_use]
    pub fn folder(&self) -> &str {
        self.name.trim_end_matches(FILE)
    }
}

/// How much of a folder an inventory covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Series,
    /// The path of a manifest or a point names exactly that backup.
    OneBackup,
    /// Reading a backup needs no permission to list.
    Unlisted,
}

/// A series as it was when it was listed.
pub struct Inventory {
    pub(super) folder: Folder,
    pub(super) scope: Scope,
    pub(super) listing: Listing,
    /// Everything in the series' own folder, whoever wrote it.
    pub(super) entries: Vec<Entry>,
    points: RefCell<HashMap<String, Vec<ListedPoint>>>,
    summaries: RefCell<HashMap<PathBuf, Option<Summary>>>,
    descriptions: RefCell<HashMap<String, ListedBackup>>,
}

/// What one listing shows of a subfolder.
enum Found {
    Member(Member),
    /// A bucket lists it, but no file in it. With versioning, MinIO goes on listing removed folders and their subfolders.
    WithoutFiles(Member),
    /// It has nothing but a user's files, which pruning leaves.
    Other,
}

impl Inventory {
    /// Lists what a location names: a series, one of its folders, a `backup.json` or a point.
    ///
    /// # Errors
    /// If it cannot be listed.
    pub fn open(location: &Folder) -> Result<Self, BackupError> {
        if names::chain_of(location).is_some() {
            return Ok(Self::new(location, Scope::OneBackup, Vec::new()));
        }
        if location.path().ends_with(FILE)
            && let Some(parent) = location.parent()
        {
            let entries = entries_if_allowed(&parent)?.unwrap_or_default();
            let mut inventory = Self::new(&parent, Scope::OneBackup, entries);
            inventory.listing.index.clear();
            return Ok(inventory);
        }
        match location.entries() {
            Ok(entries) => Self::new(location, Scope::Series, entries).with_members(None),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && location.open(FILE).is_ok() => {
                Ok(Self::new(location, Scope::Unlisted, Vec::new()))
            }
            Err(source) => Err(failed(location.path(), source)),
        }
    }

    /// Lists a series.
    ///
    /// # Errors
    /// If it cannot be listed.
    pub fn load(series: &Folder) -> Result<Self, BackupError> {
        Self::new(series, Scope::Series, entries(series)?).with_members(None)
    }

    /// As [`Inventory::load`], for a job, whose points must not slow down with every chain that it has removed. The `pruned`
    /// folders are not listed, and those that look pruned are added to them without a look into their subfolders.
    pub(super) fn load_except(series: &Folder, pruned: &mut BTreeSet<String>) -> Result<Self, BackupError> {
        Self::new(series, Scope::Series, entries(series)?).with_members(Some(pruned))
    }

    fn new(folder: &Folder, scope: Scope, entries: Vec<Entry>) -> Self {
        let listing = Listing::new(folder.path().to_owned(), names_and_sizes(&entries));
        Self {
            folder: folder.clone(),
            scope,
            listing,
            entries,
            points: RefCell::default(),
            summaries: RefCell::default(),
            descriptions: RefCell::default(),
        }
    }

    fn with_members(mut self, mut pruned: Option<&mut BTreeSet<String>>) -> Result<Self, BackupError> {
        let mut subfolders = Vec::from_iter(self.subfolders().filter(|name| names::cluster_of(name).is_some()));
        if let Some(pruned) = &mut pruned {
            pruned.retain(|name| subfolders.binary_search(&name.as_str()).is_ok() && self.may_be_pruned(name));
            subfolders.retain(|name| !pruned.contains(*name));
        }
        let series = &self.folder;
        let batches = subfolders.chunks(if series.is_bucket() { PARALLEL_REQUESTS } else { 1 });
        let mut members = Vec::new();
        for found in batches.flat_map(|batch| in_parallel(batch, |name| list_subfolder(series, name))) {
            match (found?, &mut pruned) {
                (Found::WithoutFiles(member), Some(pruned)) if self.may_be_pruned(&member.name) => {
                    pruned.insert(member.name);
                }
                (Found::WithoutFiles(member), _) if !member.is_chain => {}
                (Found::Member(member) | Found::WithoutFiles(member), _) => members.extend(self.check_points(member)?),
                (Found::Other, _) => {}
            }
        }
        self.listing.members = self.listing.ordered(members, &self);
        Ok(self)
    }

    /// Pruning takes a folder out of the index, and only when the index has a later one.
    fn may_be_pruned(&self, name: &str) -> bool {
        self.listing.indexed(name).is_none() && self.listing.index.iter().any(|later| later.name.as_str() > name)
    }

    /// A job that was killed at its first point leaves a directory without any. Such a chain is unfinished, not damaged. `None`
    /// if nothing else of a backup is there.
    fn check_points(&self, mut member: Member) -> Result<Option<Member>, BackupError> {
        if member.is_chain && !member.has_manifest && self.points(&member)?.is_empty() {
            member.is_chain = false;
            return Ok(member.has_backup_files.then_some(member));
        }
        Ok(Some(member))
    }

    pub(super) fn subfolders(&self) -> impl Iterator<Item = &str> {
        let subfolders = self.entries.iter().filter(|entry| entry.bytes.is_none());
        subfolders.map(|entry| entry.name.as_str())
    }

    pub(super) fn folder_of(&self, member: &Member) -> Result<Folder, BackupError> {
        if member.is_top_level() {
            return Ok(self.folder.clone());
        }
        subfolder(&self.folder, &member.name)
    }

    pub(super) fn location(&self, choice: &Choice<'_>) -> Result<Folder, BackupError> {
        let folder = self.folder_of(choice.member)?;
        match &choice.point {
            Some(point) => point_location(&folder, point),
            None => Ok(folder),
        }
    }

    /// If this is one folder of a series, the name of a later one that had begun by the time `at`.
    pub(super) fn later_sibling(&self, at: SystemTime) -> Option<String> {
        let number = self.listing.top_level.as_ref()?.number?;
        let parent = self.folder.parent()?;
        let series = Self::new(&parent, Scope::Series, parent.entries().ok()?);
        let mut index = series.listing.index.into_iter();
        let later = index.find(|folder| folder.number > number && folder.begun_at() <= Some(at))?;
        Some(later.name)
    }

    pub(super) fn describe(&self, member: &Member) -> ListedBackup {
        if let Some(known) = self.descriptions.borrow().get(&member.name) {
            return known.clone();
        }
        let mut listed = ListedBackup {
            name: member.name.clone(),
            begun_at: names::time_of(&member.name),
            cluster: member.cluster().map(str::to_owned),
            bytes: member.group_bytes.values().sum(),
            state: BackupState::Unfinished,
            points: Vec::new(),
            is_of_survivors: false,
        };
        let state = if member.is_chain {
            self.check_chain(member, &mut listed)
        } else if member.is_finished() {
            self.check_full_backup(member, &mut listed)
        } else {
            listed.bytes += self.pack_bytes(member).unwrap_or(0);
            Ok(BackupState::Unfinished)
        };
        listed.state = state.unwrap_or_else(|error| match error {
            BackupError::Damaged { path, what } => {
                let file = path.strip_prefix(self.listing.path_of(member)).unwrap_or(&path);
                BackupState::Damaged(format!("{}: {what}", file.display()))
            }
            error => BackupState::Unreadable(error.to_string()),
        });
        self.descriptions
            .borrow_mut()
            .insert(member.name.clone(), listed.clone());
        listed
    }

    fn check_chain(&self, chain: &Member, listed: &mut ListedBackup) -> Result<BackupState, BackupError> {
        listed.points = self.points(chain)?;
        listed.bytes = self.pack_bytes(chain)?;
        listed.cluster = Some(check_last(&self.folder_of(chain)?, &listed.points)?.cluster);
        if chain.is_marked_damaged {
            return Ok(BackupState::Damaged(
                "an earlier verification has found damage".to_owned(),
            ));
        }
        Ok(BackupState::Complete)
    }

    fn check_full_backup(&self, member: &Member, listed: &mut ListedBackup) -> Result<BackupState, BackupError> {
        let manifest = Manifest::read(&self.folder_of(member)?)?;
        listed.is_of_survivors = manifest.provenance.is_of_survivors;
        if member.is_unlisted {
            return Ok(BackupState::Unreadable("its files cannot be listed".to_owned()));
        }
        let bad_file = find_bad_file(&manifest, &member.group_bytes);
        listed.begun_at = Some(manifest.begun_at);
        listed.cluster = Some(manifest.cluster);
        Ok(bad_file.map_or(BackupState::Complete, BackupState::Damaged))
    }

    fn pack_bytes(&self, member: &Member) -> Result<u64, BackupError> {
        let packs = entries(&subfolder(&self.folder_of(member)?, PACKS)?)?;
        Ok(packs.iter().filter_map(|pack| pack.bytes).sum())
    }
}

impl Details for Inventory {
    fn points(&self, chain: &Member) -> Result<Vec<ListedPoint>, BackupError> {
        if let Some(known) = self.points.borrow().get(&chain.name) {
            return Ok(known.clone());
        }
        let points = list_points_with(&self.folder_of(chain)?, &chain.last_points)?;
        self.points.borrow_mut().insert(chain.name.clone(), points.clone());
        Ok(points)
    }

    fn summary(&self, choice: &Choice<'_>) -> Option<Summary> {
        let location = self.location(choice).ok()?;
        let mut summaries = self.summaries.borrow_mut();
        let entry = summaries.entry(location.path().to_owned());
        entry.or_insert_with(|| read_summary(&location).ok()).clone()
    }

    fn state(&self, member: &Member) -> BackupState {
        self.describe(member).state
    }
}

fn names_and_sizes(entries: &[Entry]) -> impl Iterator<Item = (&str, Option<u64>)> + Clone {
    entries.iter().map(|entry| (entry.name.as_str(), entry.bytes))
}

fn list_subfolder(series: &Folder, name: &str) -> Result<Found, BackupError> {
    let Some(files) = entries_if_allowed(&subfolder(series, name)?)? else {
        return Ok(Found::Member(Member::unlisted(name)));
    };
    let member = Member::new(name, names_and_sizes(&files));
    if series.is_bucket() && files.iter().all(|file| file.bytes.is_none()) {
        return Ok(Found::WithoutFiles(member));
    }
    // A backup begins by creating its directory.
    if files.is_empty() || member.has_backup_files || member.is_chain {
        return Ok(Found::Member(member));
    }
    Ok(Found::Other)
}

fn read_summary(location: &Folder) -> Result<Summary, BackupError> {
    let mut began_empty = None;
    let manifest = match names::chain_of(location) {
        Some((chain, point)) => {
            let point = PointManifest::read(&chain, &point)?;
            began_empty = point.began_empty();
            point.backup
        }
        None => Manifest::read(location)?,
    };
    Ok(Summary {
        begun_at: humantime::parse_rfc3339(&manifest.begun_at).ok(),
        cluster: manifest.cluster,
        completed_at: manifest.provenance.completed_at(),
        run: manifest.provenance.run(),
        began_empty: began_empty.or(manifest.provenance.began_empty),
        is_of_copy: manifest.provenance.is_of_copy,
        original: manifest.provenance.original,
    })
}
