//! A folder of backups, each in a folder that is named by its time and its cluster: `2026-12-25T03-00-00Z-1a2b3c4d`.
//!
//! Clocks may be wrong, so the order comes from a file `number-N` in each backup.
//!
//! Older releases write no number. A new backup first numbers the unnumbered ones, in the order of their names. So a backup
//! without a number was made after all numbered ones. But up to the last chain or indexed folder, a backup can
//! only have lost its number. It is ordered by the index, or by its name.
//!
//! A member is a single backup, or a [chain](super::points) of points.

use std::io;
use std::time::{Duration, SystemTime};

use weir_bucket::{Entry, Folder};

use super::index::indexed;
use super::manifest::{FILE, failed};
use super::member::{
    CLUSTER_DIGITS, DAMAGED_FILE, Member, begun_at, cluster_of, entries, entries_if_allowed, has_points,
    is_backup_file, number_of, time_of, write_number,
};
use super::{BackupError, Latest, ListedBackup, Manifest, Target, points};

const NOT_THE_SERIES: &str = "it is a folder of a series. Give the series, in which it lies";

/// Backups of one cluster or several.
#[derive(Debug, Clone)]
pub struct Series(pub Folder);

/// The chain that a job would continue.
pub(super) struct LastChain {
    pub(super) name: String,
    pub(super) folder: Folder,
    /// Why it must not be continued.
    pub(super) ended_by: Option<String>,
    /// When a later backup began that is still unfinished.
    pub(super) successor_begun_at: Option<SystemTime>,
}

impl Series {
    /// The name for a backup that begins at an RFC 3339 time in UTC.
    #[must_use]
    pub fn name(cluster: &str, begun_at: &str) -> String {
        format!("{}-{cluster:.CLUSTER_DIGITS$}", begun_at.replace(':', "-"))
    }

    /// Begins the next backup in a new folder, and returns that folder's name too.
    ///
    /// # Errors
    /// If the series cannot be listed or written to.
    pub fn begin(&self, cluster: &str, mut now: SystemTime) -> Result<(String, Target), BackupError> {
        let entries = entries(&self.0)?;
        if has_points(&entries) && entries.iter().any(|entry| is_backup_file(&entry.name)) {
            return Err(self.refusal(NOT_THE_SERIES));
        }
        let members = self.members(&entries)?;
        let numbers = members.iter().filter_map(|member| member.number);
        let mut last = numbers
            .chain(indexed(&entries).map(|folder| folder.number))
            .max()
            .unwrap_or(0);
        for member in &members {
            if member.files.is_some() && member.number.is_none() {
                last = last.saturating_add(1);
                write_number(&member.folder, last)?;
            }
        }
        let name = loop {
            let name = Self::name(cluster, &humantime::format_rfc3339_seconds(now).to_string());
            if entries.iter().all(|entry| entry.name != name) && indexed(&entries).all(|folder| folder.name != name) {
                break name;
            }
            now += Duration::from_secs(1);
        };
        let folder = self.0.join(&name).map_err(|source| failed(self.0.path(), source))?;
        let target = Target::begin(folder)?;
        write_number(target.folder(), last.saturating_add(1))?;
        Ok((name, target))
    }

    /// All backups, in the order in which they began.
    ///
    /// # Errors
    /// If the series cannot be listed.
    pub fn list(&self) -> Result<Vec<ListedBackup>, BackupError> {
        let members = self.members_with_top_level(&entries(&self.0)?)?;
        Ok(members.iter().map(Member::describe).collect())
    }

    pub(super) fn members_with_top_level(&self, entries: &[Entry]) -> Result<Vec<Member>, BackupError> {
        let members = self.members(entries)?;
        Ok(self.top_level(entries.to_vec()).into_iter().chain(members).collect())
    }

    /// The backup in the series' own folder. A backup needs an empty folder, so this one is older than those in subfolders.
    pub(super) fn top_level(&self, entries: Vec<Entry>) -> Option<Member> {
        let is_backup = entries.iter().any(|entry| is_backup_file(&entry.name));
        is_backup.then(|| Member::new(FILE.to_owned(), self.0.clone(), Some(entries)))
    }

    /// A cluster's last finished backup, if that is a chain or points have been lost since.
    pub(super) fn last_chain(&self, cluster: &str) -> Result<Option<LastChain>, BackupError> {
        let entries = entries(&self.0)?;
        if entries.iter().any(|entry| number_of(&entry.name).is_some()) {
            return Err(self.refusal(NOT_THE_SERIES));
        }
        let members = self.members(&entries)?;
        let mut successor_begun_at = None;
        for member in members.iter().rev().filter(|member| member.is_of(cluster)) {
            if member.is_unfinished() {
                successor_begun_at = successor_begun_at.or(begun_at(&member.name));
                continue;
            }
            // Continuing this chain would leave the gap without an end.
            let lost =
                indexed(&entries).find(|folder| Some(folder.number) > member.number && folder.is_missing(&members));
            let mut ended_by = lost.map(|folder| format!("the folder {} is missing", folder.name));
            if member.has_lost_points() {
                ended_by = Some(format!("the points of {} are missing", member.name));
            }
            if member.has_file(DAMAGED_FILE) {
                ended_by = Some(format!("verify has found damage in {}", member.name));
            }
            let is_relevant = member.is_chain() || ended_by.is_some();
            return Ok(is_relevant.then_some(LastChain {
                name: member.name.clone(),
                folder: member.folder.clone(),
                ended_by,
                successor_begun_at,
            }));
        }
        Ok(None)
    }

    /// The folder of [`Series::find_latest`], or the series' own if it has no backup.
    ///
    /// # Errors
    /// If the series cannot be listed.
    pub fn latest(self) -> Result<Folder, BackupError> {
        let selected = self.select(None, None)?;
        Ok(selected.map_or(self.0, |(folder, _)| folder))
    }

    /// The last backup that was finished. If that is damaged, there is no fallback to an earlier one: losing more data must be
    /// the operator's choice. A path that ends in `backup.json` names exactly that backup, and that of a point exactly that
    /// point.
    ///
    /// # Errors
    /// If there is none, or its manifest cannot be read.
    pub fn find_latest(&self) -> Result<Latest, BackupError> {
        self.find(None, None)?
            .map_or_else(|| Latest::read(self.0.clone(), Vec::new()), Ok)
    }

    /// As [`Series::find_latest`], among the backups and points that were complete by a time. `None` if all are later. Another
    /// cluster's are taken only if `preferred_cluster` has none of those.
    ///
    /// # Errors
    /// As [`Series::find_latest`].
    pub fn find(&self, at: Option<SystemTime>, preferred_cluster: Option<&str>) -> Result<Option<Latest>, BackupError> {
        let Some((folder, warnings)) = self.select(at, preferred_cluster)? else {
            return Ok(None);
        };
        let mut found = Latest::read(folder, warnings)?;
        let mut gaps = self.gaps()?;
        gaps.retain(|gap| gap.affects(at, &found));
        for gap in gaps {
            if at.is_none() {
                let mut path = found.folder.path().to_owned();
                path.extend((!found.is_point).then_some(FILE));
                return Err(self.refusal(&format!("{gap}. To go without them, give {}", path.display())));
            }
            let warning = format!("{gap}, so this may not be the last one by that time");
            found.warnings.push(warning);
        }
        let Some(at) = at else { return Ok(Some(found)) };
        if found.completed_at.is_none() {
            let warning = "the backup does not record when it was complete, so it may have later changes";
            found.warnings.push(warning.to_owned());
        }
        Ok(found.completed_at.is_none_or(|time| time <= at).then_some(found))
    }

    /// The folder of the last backup by the time `at`, and why another one might have been expected. Without any finished
    /// backup, it is the series' own folder.
    fn select(
        &self,
        at: Option<SystemTime>,
        preferred_cluster: Option<&str>,
    ) -> Result<Option<(Folder, Vec<String>)>, BackupError> {
        if points::chain_of(&self.0).is_some() {
            return Ok(Some((self.0.clone(), Vec::new())));
        }
        let is_exact = self.0.path().ends_with(FILE);
        if is_exact && let Some(parent) = self.0.parent() {
            let own = Self(parent.clone()).top_level(parent.entries().unwrap_or_default());
            let selected = own.map_or(Ok(vec![parent]), |own| own.choices(at))?.into_iter().next();
            return Ok(selected.map(|folder| (folder, Vec::new())));
        }
        let entries = match self.0.entries() {
            // Reading a backup needs no permission to list.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && self.0.open(FILE).is_ok() => {
                let warning = "the folder cannot be listed, so it may have later backups".to_owned();
                return Ok(Some((self.0.clone(), vec![warning])));
            }
            entries => entries.map_err(|source| failed(self.0.path(), source))?,
        };
        let members = self.members(&entries)?;
        let mut warnings = Vec::new();
        if let (None, Some(member)) = (at, members.last())
            && member.is_unfinished()
        {
            warnings.push(format!("the later backup {} is unfinished", member.name));
        }
        let mut finished = Vec::from_iter(
            members
                .iter()
                .enumerate()
                .rev()
                .filter(|(_, member)| !member.is_unfinished()),
        );
        // The sort is stable.
        finished.sort_by_key(|(_, member)| preferred_cluster.is_some_and(|cluster| !member.is_of(cluster)));
        for (rank, (index, member)) in finished.iter().enumerate() {
            let mut choices = member.choices(at)?.into_iter();
            let Some(last) = choices.next() else { continue };
            if preferred_cluster.is_none_or(|cluster| !member.is_of(cluster)) {
                self.refuse_rival(member, &members[..*index], at)?;
                self.refuse_unrelated(member, &members[..*index])?;
            }
            warnings.extend(doubts(member, &members[..*index]));
            if self.is_top_level_foreign(member) {
                warnings.push(format!("the series also has a backup of another cluster, {FILE}"));
            }
            let earlier = finished[rank + 1..].iter().map(|(_, earlier)| earlier);
            let earlier = earlier.filter(|earlier| cluster_of(&earlier.name) == cluster_of(&member.name));
            let others = choices.chain(earlier.flat_map(|earlier| earlier.choices(at).unwrap_or_default()));
            return Ok(Some((last_begun(last, others), warnings)));
        }
        warnings.extend(self.later_sibling(&entries, at));
        let selected = match self.top_level(entries) {
            Some(own) if !own.is_unfinished() => own.choices(at)?.into_iter().next(),
            _ if !finished.is_empty() => None,
            _ => Some(self.0.clone()),
        };
        Ok(selected.map(|folder| (folder, warnings)))
    }

    /// Warns if this is one folder of a series, and a later one had begun by the time `at`.
    fn later_sibling(&self, entries: &[Entry], at: Option<SystemTime>) -> Option<String> {
        let at = at?;
        let number = entries.iter().find_map(|entry| number_of(&entry.name))?;
        let siblings = self.0.parent()?.entries().ok()?;
        let later = indexed(&siblings).find(|folder| folder.number > number && begun_at(folder.name) <= Some(at))?;
        Some(format!(
            "the series' folder {} may have later points by that time",
            later.name
        ))
    }

    /// Whether the backup in the series' own folder is of another cluster than `member`.
    fn is_top_level_foreign(&self, member: &Member) -> bool {
        Manifest::read_in(&self.0).is_ok_and(|backup| !member.is_of(&backup.cluster))
    }

    /// Fails if another cluster has added points since the first backup of `selected`'s, as a copy's original does.
    fn refuse_rival(&self, selected: &Member, earlier: &[Member], at: Option<SystemTime>) -> Result<(), BackupError> {
        let is_own = |member: &&Member| cluster_of(&member.name) == cluster_of(&selected.name);
        let first = earlier.iter().find(is_own).unwrap_or(selected);
        for rival in earlier
            .iter()
            .rev()
            .filter(|member| member.is_chain() && !is_own(member))
        {
            let last_point = rival.choices(at)?.first().and_then(points::chain_of);
            if last_point.map(|(_, point)| point.completed_at) > begun_at(&first.name) {
                return Err(self.refusal(&format!(
                    "two clusters have written to it at the same time. Give one of its folders, such as {} or {}",
                    rival.name, selected.name
                )));
            }
        }
        Ok(())
    }

    /// Fails if a cluster with points began empty after another one. A job follows nodes that have lost all their volumes.
    fn refuse_unrelated(&self, selected: &Member, earlier: &[Member]) -> Result<(), BackupError> {
        if last_foreign(selected, earlier).is_none() && !self.is_top_level_foreign(selected) {
            return Ok(());
        }
        let is_own_chain =
            |member: &&Member| member.is_chain() && cluster_of(&member.name) == cluster_of(&selected.name);
        let Some(first) = earlier.iter().chain([selected]).find(is_own_chain) else {
            return Ok(());
        };
        let epoch_of = |point: &Folder| points::Point::open(point).ok()??.epoch();
        let epoch = first.choices(None)?.iter().find_map(epoch_of);
        if epoch.is_none_or(|epoch| epoch & weir_meta::EPOCH_OF_COPY != 0) {
            return Ok(());
        }
        Err(self.refusal(&format!(
            "{} is of a cluster that began empty, and lacks the streams of those before it. Give one of the folders that \
             `weir cluster backups` lists",
            selected.name
        )))
    }

    fn refusal(&self, problem: &str) -> BackupError {
        failed(self.0.path(), io::Error::new(io::ErrorKind::InvalidInput, problem))
    }

    /// The backups in subfolders, in order.
    pub(super) fn members(&self, entries: &[Entry]) -> Result<Vec<Member>, BackupError> {
        let mut members = Vec::new();
        let subfolders = entries
            .iter()
            .filter(|entry| entry.bytes.is_none() && cluster_of(&entry.name).is_some());
        for Entry { name, .. } in subfolders {
            let folder = self.0.join(name).map_err(|source| failed(self.0.path(), source))?;
            let files = entries_if_allowed(&folder)?;
            let is_backup = match files.as_deref() {
                None => true,
                // A backup begins by creating its directory. In a bucket with versioning, MinIO lists removed ones as empty.
                Some([]) => !folder.is_bucket(),
                // A folder with nothing but a user's files is what pruning leaves.
                Some(files) => files.iter().any(|file| is_backup_file(&file.name)),
            };
            let member = Member::new(name.clone(), folder, files).without_empty_points()?;
            if is_backup || member.is_chain() {
                members.push(member);
            }
        }
        // The entries are sorted by name, and the sort is stable.
        let mut previous = 0;
        let chains = members.iter().filter(|member| member.is_chain());
        let known = chains
            .map(|chain| chain.name.as_str())
            .chain(indexed(entries).map(|folder| folder.name));
        let last_known = known.max().unwrap_or_default().to_owned();
        for member in &mut members {
            if member.name <= last_known {
                let folder = indexed(entries).find(|folder| folder.name == member.name);
                member
                    .number
                    .get_or_insert(folder.map_or(previous, |folder| folder.number));
            }
            previous = member.number.unwrap_or(previous);
        }
        members.sort_by_key(|member| member.number.unwrap_or(u64::MAX));
        Ok(members)
    }
}

/// A slow backup may end after others that began later, and so have more. Returns the one that began last, among `last` and the
/// `earlier` ones, which come in reverse order. Only times within one run are compared, so a wrong clock hardly matters.
fn last_begun(mut last: Folder, earlier: impl Iterator<Item = Folder>) -> Folder {
    let run_of = |folder: &Folder| Manifest::read_with_extras(folder).ok()?.1.run();
    let Some(mut last_run) = run_of(&last) else { return last };
    for other in earlier {
        match run_of(&other) {
            Some(run) if run.end < last_run.start || last_run.end < run.start => break,
            Some(run) if last_run.start < run.start => {
                last = other;
                last_run = run;
            }
            Some(_) => {}
            None => break,
        }
    }
    last
}

/// The last finished backup of another cluster.
fn last_foreign<'a>(selected: &Member, earlier: &'a [Member]) -> Option<&'a Member> {
    let is_foreign = |member: &Member| cluster_of(&member.name) != cluster_of(&selected.name);
    earlier
        .iter()
        .rfind(|member| !member.is_unfinished() && is_foreign(member))
}

/// Why another backup than `selected` might have been expected.
fn doubts(selected: &Member, earlier: &[Member]) -> Vec<String> {
    let mut warnings = Vec::new();
    let misdated = earlier
        .iter()
        .find(|member| time_of(&member.name) > time_of(&selected.name));
    if let Some(member) = misdated {
        warnings.push(format!(
            "{} has a later date, but was made earlier: a clock was wrong",
            member.name
        ));
    }
    if let Some(member) = last_foreign(selected, earlier) {
        warnings.push(format!(
            "the series also has backups of another cluster, the last of which is {}",
            member.name
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use tempfile::TempDir;

    use super::*;
    use crate::backup::{GroupFile, Keep, Retention};

    const CLUSTER: &str = "1a2b3c4d-0000";

    struct Home(TempDir);

    fn day(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(number * 86_400)
    }

    impl Home {
        fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn series(&self) -> Series {
            Series(Folder::directory(self.0.path()))
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn finish(target: &Target, at: SystemTime) {
            target.folder().write("group-1", b"data").unwrap();
            let manifest = Manifest {
                cluster: CLUSTER.to_owned(),
                begun_at: humantime::format_rfc3339_seconds(at).to_string(),
                replication_factor: 1,
                groups: vec![GroupFile { bytes: 4, checksum: 0 }],
                tokens: Vec::new(),
            };
            target.finish(&manifest).unwrap();
        }

        fn back_up(&self, at: SystemTime) -> String {
            let (name, target) = self.series().begin(CLUSTER, at).unwrap();
            Self::finish(&target, at);
            name
        }

        /// As a release without numbers does.
        fn back_up_unnumbered(&self, at: SystemTime) -> String {
            let name = Series::name(CLUSTER, &humantime::format_rfc3339_seconds(at).to_string());
            Self::finish(&Target::begin(Folder::directory(&self.path(&name))).unwrap(), at);
            name
        }

        fn names(&self) -> Vec<String> {
            self.series()
                .list()
                .unwrap()
                .into_iter()
                .map(|backup| backup.name)
                .collect()
        }

        fn latest(&self) -> PathBuf {
            self.series().latest().unwrap().path().to_owned()
        }
    }

    #[test]
    fn order_follows_creation_across_clocks_and_releases() {
        let home = Home::new();
        Home::finish(&Target::begin(home.series().0).unwrap(), day(99));
        let mut made = vec![FILE.to_owned()];
        for (is_numbered, at) in [
            (false, 5),
            (false, 900),
            (true, 7),
            (true, 7),
            (true, 1),
            (false, 3),
            (true, 2),
        ] {
            let name = if is_numbered {
                home.back_up(day(at))
            } else {
                home.back_up_unnumbered(day(at))
            };
            assert_eq!(home.latest(), home.path(&name));
            made.push(name);
            assert_eq!(home.names(), made);
        }
        assert!(home.series().find_latest().unwrap().warnings[0].contains("a clock was wrong"));
        let first = Series(Folder::directory(&home.path(FILE))).latest().unwrap();
        assert_eq!(first.path(), home.0.path());

        assert_eq!(home.series().prune(&made[7], 2).unwrap().len(), 5);
        assert_eq!(home.names(), [FILE, &made[6], &made[7]]);
    }

    /// The last complete backup is never removed.
    #[test]
    fn prune_counts_only_complete_backups() {
        let home = Home::new();
        let [oldest, intact, lacks_file, short, garbled, newer, unfinished, newest] =
            [1, 2, 3, 4, 5, 6, 7, 8].map(|at| home.back_up(day(at)));
        fs::remove_file(home.path(&lacks_file).join("group-1")).unwrap();
        fs::write(home.path(&short).join("group-1"), "d").unwrap();
        fs::write(home.path(&garbled).join(FILE), "{").unwrap();
        fs::write(home.path(&newer).join(FILE), r#"{"format":99}"#).unwrap();
        fs::remove_file(home.path(&unfinished).join(FILE)).unwrap();
        fs::write(home.path(&oldest).join("notes"), "mine").unwrap();
        for broken in [&lacks_file, &short, &garbled, &newer, &unfinished, "absent"] {
            let error = home.series().prune(broken, 1).unwrap_err().to_string();
            assert!(error.contains("no earlier backup is removed"), "{error}");
        }
        assert_eq!(home.series().prune(&newest, 2).unwrap(), [&*unfinished, &oldest]);
        assert_eq!(home.names(), [&*intact, &lacks_file, &short, &garbled, &newer, &newest]);
        assert!(home.path(&oldest).join("notes").exists());

        fs::write(home.path(&newest).join(FILE), "{").unwrap();
        assert!(matches!(home.series().find_latest(), Err(BackupError::Damaged { .. })));
    }

    /// Backups in quick succession, as after recoveries, do not shorten the time that can be restored.
    #[test]
    fn prune_keeps_both_count_and_time() {
        let home = Home::new();
        let made = [1, 2, 3, 9, 9, 9].map(|at| home.back_up(day(at)));
        let retention = |since| Retention {
            copies: 2,
            time: day(since).elapsed().unwrap(),
        };
        let prune = |since| home.series().retain(&made[5], Keep::Given(retention(since))).unwrap();
        assert!(prune(0).is_empty());
        assert_eq!(prune(8), [&*made[1], &made[0]]);
        assert!(
            home.series().prune(&made[5], 1).unwrap().is_empty(),
            "the time is recorded"
        );
        assert_eq!(prune(900), [&*made[3], &made[2]]);
        assert!(
            home.series().prune(&made[5], 1).unwrap().is_empty(),
            "the count is recorded"
        );
        let (recorded, _) = home.series().retention(CLUSTER, retention(0)).unwrap();
        assert!(recorded.time < retention(899).time && home.names().len() == 2);
    }

    fn copies(copies: usize) -> Retention {
        Retention {
            copies,
            time: Duration::ZERO,
        }
    }

    impl Home {
        /// Adds a backup as a job would. Returns its name, and how many copies the series keeps from then on.
        fn retain(&self, at: u64, keep: Keep) -> (String, usize) {
            let name = self.back_up(day(at));
            self.series().retain(&name, keep).unwrap();
            (name, self.retention().0.copies)
        }

        fn retention(&self) -> (Retention, usize) {
            self.series().retention(CLUSTER, copies(7)).unwrap()
        }
    }

    #[test]
    fn retention_survives_loss_of_either_record() {
        for lost in ["NEW/keep-30-0s", "NEW", ".folder-keep-30-0s-1a2b3c4d"] {
            let home = Home::new();
            home.retain(1, Keep::Given(copies(2)));
            let (new, _) = home.retain(2, Keep::Given(copies(30)));
            fs::rename(home.path(&lost.replace("NEW", &new)), home.path("lost")).unwrap();
            assert_eq!(home.retain(3, Keep::Recorded(copies(7))).1, 30, "{lost}");
            home.retain(4, Keep::Given(copies(3)));
            assert_eq!(home.retain(5, Keep::Recorded(copies(7))).1, 3, "{lost}");
        }
    }

    #[test]
    fn record_of_removed_chain_does_not_lower_retention() {
        let home = Home::new();
        let (removed, _) = home.retain(1, Keep::Given(copies(1)));
        fs::remove_dir_all(home.path(&removed)).unwrap();
        assert_eq!(home.retention(), (copies(7), 0));
        assert_eq!(home.retain(2, Keep::Recorded(copies(7))).1, 7);
    }

    #[test]
    fn only_higher_retention_is_inherited() {
        let home = Home::new();
        let (original, target) = home.series().begin("99999999-0000", day(1)).unwrap();
        Home::finish(&target, day(1));
        home.back_up(day(2));
        home.series().retain(&original, Keep::Given(copies(1))).unwrap();
        assert_eq!(home.retention(), (copies(7), 1));
        home.series().retain(&original, Keep::Given(copies(30))).unwrap();
        assert_eq!(home.retention(), (copies(30), 1));
        fs::remove_file(home.path(&original).join("keep-30-0s")).unwrap();
        assert_eq!(home.retention(), (copies(30), 1));
    }

    #[test]
    fn full_backup_raises_recorded_retention() {
        let home = Home::new();
        home.retain(1, Keep::Given(copies(1)));
        home.series().prune(&home.back_up(day(2)), 30).unwrap();
        assert_eq!(home.retain(3, Keep::Recorded(copies(7))).1, 30);
        assert_eq!(home.names().len(), 3);
    }

    #[test]
    fn lost_points_are_reported_without_an_earlier_chain() {
        let home = Home::new();
        let last = home.back_up(day(1));
        let reason = || home.series().last_chain(CLUSTER).unwrap()?.ended_by;
        assert_eq!(reason(), None);
        let lost = Series::name(CLUSTER, "1970-01-09T00:00:00Z");
        fs::write(home.path(&format!(".folder-2-{lost}")), "").unwrap();
        assert_eq!(reason().unwrap(), format!("the folder {lost} is missing"));
        fs::create_dir(home.path(&last).join(points::PACKS)).unwrap();
        assert_eq!(reason().unwrap(), format!("the points of {last} are missing"));
    }

    #[test]
    fn slow_backup_does_not_hide_one_that_began_later() {
        let home = Home::new();
        let (early, early_target) = home.series().begin(CLUSTER, day(1)).unwrap();
        let (slower, slower_target) = home.series().begin(CLUSTER, day(2)).unwrap();
        let (slow, slow_target) = home.series().begin(CLUSTER, day(2)).unwrap();
        std::thread::sleep(Duration::from_millis(2));
        // As a chain does, which gets another point.
        drop(early_target);
        let quick_target = Target::begin(Folder::directory(&home.path(&early))).unwrap();
        write_number(quick_target.folder(), 1).unwrap();
        Home::finish(&quick_target, day(3));
        Home::finish(&slow_target, day(2));
        Home::finish(&slower_target, day(2));
        assert_eq!(home.names(), [&*early, &slower, &slow]);
        assert_eq!(home.latest(), home.path(&early));
    }

    #[test]
    fn chain_that_was_killed_at_its_first_point_is_unfinished() {
        let home = Home::new();
        let complete = home.back_up(day(1));
        let (killed, _) = home.series().begin(CLUSTER, day(2)).unwrap();
        fs::create_dir(home.path(&killed).join(points::POINTS)).unwrap();
        assert_eq!(home.latest(), home.path(&complete));
    }

    #[test]
    fn interrupted_full_copy_is_removed_and_running_one_is_named() {
        let home = Home::new();
        let complete = home.back_up(day(1));
        let (killed, _) = home.series().begin(CLUSTER, day(2)).unwrap();
        let (running, _target) = home.series().begin(CLUSTER, day(3)).unwrap();
        for name in [&killed, &running] {
            fs::create_dir(home.path(name).join(points::PACKS)).unwrap();
            fs::write(home.path(name).join("packs/0000001-a"), "abc").unwrap();
        }
        assert_eq!(home.series().list().unwrap()[1].bytes, 3);
        assert_eq!(
            home.series().remove_interrupted(CLUSTER).unwrap(),
            Some(running.clone())
        );
        assert_eq!(home.names(), [complete, running]);
    }

    #[test]
    fn prune_of_linked_backup_removes_only_link() {
        let home = Home::new();
        let elsewhere = Home::new();
        let [old, new] = [1, 2].map(|at| home.back_up(day(at)));
        fs::rename(home.path(&old), elsewhere.path(&old)).unwrap();
        std::os::unix::fs::symlink(elsewhere.path(&old), home.path(&old)).unwrap();
        assert_eq!(home.series().prune(&new, 1).unwrap(), [&*old]);
        assert_eq!((home.names(), elsewhere.names()), (vec![new], vec![old]));
    }

    #[test]
    fn prune_keeps_later_and_running_backups() {
        let home = Home::new();
        let (slow, target) = home.series().begin(CLUSTER, day(9)).unwrap();
        let quick = home.back_up(day(1));
        assert!(home.series().prune(&quick, 1).unwrap().is_empty());
        Home::finish(&target, day(9));
        assert!(home.series().prune(&slow, 1).unwrap().is_empty());
        let _running = home.series().begin(CLUSTER, day(2)).unwrap();
        assert_eq!(home.latest(), home.path(&quick));
        assert!(home.series().find_latest().unwrap().warnings[0].contains("is unfinished"));
    }
}
