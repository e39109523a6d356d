//! What holds for every series, checked on generated ones with lost, archived and locked files.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use fastrand::Rng;

use super::gaps::gaps;
use super::listing::{BackupState, Choice, Details, Listing, Member, Summary};
use super::prune::{incomplete, plan_prune, superseded_cluster};
use super::retention::{self, Keep, Run};
use super::select::select;
use super::timeline::select_since;
use super::write::{Pruned, carry_out};
use crate::operations::backup::names::{self, FILE, Indexed, ListedPoint, Mark, Retention};
use crate::operations::backup::{BackupError, failed};

const ORIGINAL: &str = "aaaaaaaa-0000";
const RESTORED: &str = "bbbbbbbb-0000";
const EMPTY: &str = "cccccccc-0000";
const RESTORED_FROM_EMPTY: &str = "dddddddd-0000";

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    Lost,
    Archived,
    Locked,
    Unlistable,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Chain(Retention),
    Full,
    Interrupted,
}

/// A series in memory.
#[derive(Debug, Clone, Default)]
struct World {
    /// The files of each folder. The series' own has an empty name.
    folders: BTreeMap<String, BTreeSet<String>>,
    /// Each has a folder, and the start of the names of the files that it affects.
    faults: Vec<(Fault, String, String)>,
    /// The cluster of each member.
    clusters: BTreeMap<String, &'static str>,
    hours: u32,
}

fn random_retention(rng: &mut Rng) -> Retention {
    Retention {
        copies: rng.usize(1..5),
        time: HOUR * 24 * rng.u32(0..3),
    }
}

impl World {
    fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + HOUR * (1000 + self.hours)
    }

    fn write(&mut self, folder: &str, file: impl Into<String>) {
        self.folders.entry(folder.to_owned()).or_default().insert(file.into());
    }

    fn add(&mut self, cluster: &'static str, kind: Kind) -> String {
        let name = names::member_name(cluster, &humantime::format_rfc3339_seconds(self.now()).to_string());
        self.clusters.insert(name.clone(), cluster);
        let number = self.clusters.len() as u64;
        self.write(&name, Mark::Number(number).file());
        self.hours += 1;
        let is_copy = |file: &String| file.starts_with(".folder-keep") && file.ends_with(&cluster[..8]);
        match kind {
            Kind::Interrupted => return name,
            Kind::Full => self.write(&name, "group-1"),
            Kind::Chain(retention) => {
                self.write(&name, "packs/0000001-a");
                self.add_point(&name, 1);
                self.add_point(&name, 2);
                self.write(&name, Mark::Retention(retention).file());
                self.folders
                    .entry(String::new())
                    .or_default()
                    .retain(|file| !is_copy(file));
                self.write("", Mark::RetentionCopy(retention, cluster[..8].to_owned()).file());
            }
        }
        self.write(&name, FILE);
        if self.files("").any(is_copy) {
            self.write(
                "",
                Mark::Indexed(Indexed {
                    number,
                    name: name.clone(),
                })
                .file(),
            );
        }
        name
    }

    fn add_point(&mut self, chain: &str, number: u64) {
        let point = ListedPoint::new(number, self.now());
        self.write(chain, point.path());
        self.folders
            .get_mut(chain)
            .unwrap()
            .retain(|file| !file.starts_with("last-"));
        self.write(chain, Mark::LastPoint(point).file());
        self.hours += 1;
    }

    /// Adds some members, of which the last is finished. Returns its name, and the run that has made it.
    fn add_several(&mut self, rng: &mut Rng, cluster: &'static str, has_job: bool) -> (String, Run) {
        loop {
            self.hours += 20 * rng.u32(0..3);
            let retention = random_retention(rng);
            let full_backup = Run::FullBackup {
                copies: retention.copies,
            };
            let (kind, run) = match rng.u8(0..8) {
                0 => (Kind::Interrupted, full_backup),
                1 | 2 if has_job => (Kind::Chain(retention), Run::Point(Keep::Given(retention))),
                3..=5 if has_job => (
                    Kind::Chain(retention),
                    Run::Point(Keep::Recorded(random_retention(rng))),
                ),
                _ => (Kind::Full, full_backup),
            };
            let name = self.add(cluster, kind);
            if kind != Kind::Interrupted && (rng.u8(0..4) == 0 || self.clusters.len() > 8) {
                return (name, run);
            }
        }
    }

    /// One cluster, or one and the cluster that was restored from it. The original may still be running.
    fn random(rng: &mut Rng) -> (Self, String, Run) {
        let mut world = Self::default();
        let has_job = rng.u8(0..4) > 0;
        let (original, original_run) = world.add_several(rng, ORIGINAL, has_job);
        if rng.bool() {
            return (world, original, original_run);
        }
        let (newest, run) = world.add_several(rng, RESTORED, true);
        if matches!(original_run, Run::Point(_)) && rng.bool() {
            world.add_point(&original, 3);
        }
        (world, newest, run)
    }

    fn possible_faults(&self) -> Vec<(Fault, String, String)> {
        let mut faults = Vec::new();
        for (folder, files) in &self.folders {
            faults.extend(files.iter().map(|file| (Fault::Lost, folder.clone(), file.clone())));
            if !folder.is_empty() {
                let whole = [Fault::Lost, Fault::Archived, Fault::Locked, Fault::Unlistable];
                faults.extend(whole.map(|fault| (fault, folder.clone(), String::new())));
                faults.push((Fault::Lost, folder.clone(), "points/".to_owned()));
            }
        }
        faults
    }

    fn add_faults(&mut self, rng: &mut Rng) {
        let mut faults = self.possible_faults();
        rng.shuffle(&mut faults);
        faults.truncate(rng.usize(0..8));
        self.faults = faults;
    }

    fn has(&self, fault: Fault, folder: &str, file: &str) -> bool {
        self.faults
            .iter()
            .any(|(kind, name, start)| *kind == fault && name == folder && file.starts_with(start))
    }

    fn files(&self, folder: &str) -> impl Iterator<Item = &String> + Clone {
        let files = self.folders.get(folder).into_iter().flatten();
        files.filter(move |file| !self.has(Fault::Lost, folder, file))
    }

    fn listing(&self) -> Listing {
        let entries = |folder| {
            self.files(folder).map(|file| match file.split_once('/') {
                Some((subfolder, _)) => (subfolder, None),
                None => (file.as_str(), Some(1)),
            })
        };
        let mut listing = Listing::new("series".into(), entries(""));
        let mut members = Vec::new();
        for name in self.clusters.keys().filter(|name| self.files(name).next().is_some()) {
            if self.has(Fault::Unlistable, name, "") {
                members.push(Member::unlisted(name));
            } else {
                members.push(Member::new(name, entries(name)));
            }
        }
        listing.members = listing.ordered(members, self);
        listing
    }

    fn prune(&self, newest: &str, run: Run) -> Result<Pruned, BackupError> {
        let listing = self.listing();
        let member = listing.member(newest).ok_or_else(|| incomplete(&listing, newest))?;
        let policy = retention::after(&listing, member, run);
        let plan = plan_prune(&listing, self, member, policy, self.now())?;
        Ok(carry_out(&plan, |member, _| {
            if member.is_unlisted || self.has(Fault::Locked, &member.name, "") {
                return Err(failed(Path::new(&member.name), io::ErrorKind::PermissionDenied.into()));
            }
            Ok(true)
        }))
    }

    fn is_original_superseded(&self, newest: &str, run: Run) -> bool {
        let listing = self.listing();
        listing.member(newest).is_some_and(|member| {
            let policy = retention::after(&listing, member, run);
            superseded_cluster(&listing, self, member, policy, self.now()) == Some(&ORIGINAL[..8])
        })
    }

    fn removed(&self, newest: &str, run: Run) -> Vec<String> {
        self.prune(newest, run).unwrap_or_default().removed
    }
}

impl Details for World {
    fn points(&self, chain: &Member) -> Result<Vec<ListedPoint>, BackupError> {
        let stored = self
            .files(&chain.name)
            .filter_map(|file| ListedPoint::parse(file.strip_prefix("points/")?));
        Ok(Vec::from_iter(BTreeSet::from_iter(
            stored.chain(chain.last_points.clone()),
        )))
    }

    fn summary(&self, choice: &Choice<'_>) -> Option<Summary> {
        let name = &choice.member.name;
        let file = match &choice.point {
            Some(point) => point.path(),
            None if self.folders[name].contains("group-1") => FILE.to_owned(),
            None => return None,
        };
        if self.has(Fault::Lost, name, &file) || self.has(Fault::Archived, name, &file) {
            return None;
        }
        let cluster = self.clusters[name];
        let point = choice.point.as_ref();
        Some(Summary {
            cluster: cluster.to_owned(),
            completed_at: point.map(|point| point.completed_at).or(choice.member.begun_at()),
            began_empty: point.map(|_| [ORIGINAL, EMPTY].contains(&cluster)),
            ..Summary::default()
        })
    }

    fn state(&self, member: &Member) -> BackupState {
        let point = self.points(member).unwrap().pop();
        let has_data = member.has_packs || !member.group_bytes.is_empty();
        if !member.is_finished() {
            BackupState::Unfinished
        } else if member.is_unlisted || self.has(Fault::Archived, &member.name, "") {
            BackupState::Unreadable("refused".to_owned())
        } else if has_data && self.summary(&Choice { member, point }).is_some() {
            BackupState::Complete
        } else {
            BackupState::Damaged("a file is missing".to_owned())
        }
    }
}

/// Each fact that protects a backup is recorded twice, so this tries every single fault.
#[test]
fn prune_removes_no_more_after_any_fault() {
    for seed in 0..120 {
        let rng = &mut Rng::with_seed(seed);
        let (mut world, newest, run) = World::random(rng);
        // An archived backup hides whether it is damaged.
        if rng.bool() {
            let damaged = rng.choice(world.clusters.keys()).unwrap().clone();
            world.faults.push((Fault::Lost, damaged, "packs/".to_owned()));
        }
        let expected = world.removed(&newest, run);
        assert!(
            expected
                .iter()
                .all(|name| world.clusters[name] == world.clusters[&newest]),
            "seed {seed}"
        );
        let listing = world.listing();
        for fault in world.possible_faults() {
            // Without an index, a backup that has lost its manifest looks like an interrupted one, and is as useless.
            let is_void = |name: &String| fault.1 == *name && fault.2 == FILE && listing.indexed(name).is_none();
            world.faults.push(fault.clone());
            for name in world.removed(&newest, run) {
                assert!(
                    expected.contains(&name) || is_void(&name),
                    "seed {seed}: {fault:?} removes {name}"
                );
            }
            world.faults.pop();
        }
    }
}

#[test]
fn prune_meets_retention_and_explains_any_surplus() {
    let mut explained = 0;
    for seed in 0..1500 {
        let rng = &mut Rng::with_seed(seed);
        let (mut world, newest, run) = World::random(rng);
        world.add_faults(rng);
        let Ok(pruned) = world.prune(&newest, run) else {
            continue;
        };
        let listing = world.listing();
        let member = listing.member(&newest).unwrap();
        let policy = retention::after(&listing, member, run);
        let since = world.now() - policy.time.unwrap_or_default();
        let suffice = |members: &[&Member]| {
            members.len() >= policy.copies && members.iter().any(|member| member.begun_at() <= Some(since))
        };
        let mut left = listing.own_up_to(member);
        left.retain(|member| member.is_finished() && !pruned.removed.contains(&member.name));
        if suffice(&left[1..]) {
            assert!(
                !pruned.warnings.is_empty() || !pruned.failures.is_empty(),
                "seed {seed}"
            );
            explained += 1;
        }
        if pruned
            .removed
            .iter()
            .any(|name| listing.member(name).unwrap().is_finished())
        {
            left.retain(|member| world.state(member) == BackupState::Complete);
            assert!(suffice(&left), "seed {seed}");
        }
    }
    assert!(explained > 50, "{explained}");
}

#[test]
fn locked_backup_keeps_only_itself() {
    for seed in 0..200 {
        let (mut world, newest, run) = World::random(&mut Rng::with_seed(seed));
        let expected = world.removed(&newest, run);
        for locked in &expected {
            world.faults = vec![(Fault::Locked, locked.clone(), String::new())];
            let pruned = world.prune(&newest, run).unwrap();
            assert!(
                pruned.removed.iter().eq(expected.iter().filter(|name| *name != locked)),
                "seed {seed}"
            );
            assert!(pruned.failures[0].to_string().contains(locked), "seed {seed}");
        }
    }
}

#[test]
fn empty_cluster_never_displaces_one_with_data() {
    let mut refused = 0;
    for seed in 0..500 {
        let rng = &mut Rng::with_seed(seed);
        let mut world = World::default();
        world.add_several(rng, ORIGINAL, true);
        for cluster in [EMPTY, RESTORED_FROM_EMPTY] {
            world.add(cluster, Kind::Chain(random_retention(rng)));
            let (newest, run) = world.add_several(rng, cluster, true);
            world.add_faults(rng);
            let removed = world.removed(&newest, run);
            assert!(
                removed.iter().all(|name| world.clusters[name] != ORIGINAL),
                "seed {seed}"
            );

            let listing = world.listing();
            if listing.finished().any(|member| member.is_of(EMPTY)) {
                assert!(!world.is_original_superseded(&newest, run), "seed {seed}");
            }
            let Ok(selection) = select(&listing, &world, None, None) else {
                refused += 1;
                continue;
            };
            let is_displaced = selection.choice.is_some_and(|choice| choice.member.is_of(EMPTY))
                && listing.finished().any(|member| member.is_of(ORIGINAL));
            if is_displaced {
                // Only a point tells how its cluster began. If none is left, there is still a warning.
                let mut chains = listing
                    .finished()
                    .filter(|member| member.is_of(EMPTY) && member.is_chain);
                assert!(
                    chains.all(|chain| world.state(chain) != BackupState::Complete),
                    "seed {seed}"
                );
                assert!(selection.warnings.concat().contains("another cluster"), "seed {seed}");
            }
        }
    }
    assert!(refused > 300, "{refused}");
}

#[test]
fn select_takes_no_earlier_point_unless_gap_shows() {
    for seed in 0..30 {
        let rng = &mut Rng::with_seed(seed);
        let mut world = World::default();
        world.add(ORIGINAL, Kind::Chain(random_retention(rng)));
        world.add_several(rng, ORIGINAL, true);
        let intact = world.listing();
        let expected = select(&intact, &world, None, None).unwrap().choice.unwrap();
        assert!(gaps(&intact, &world).is_empty());
        for fault in world.possible_faults() {
            world.faults = vec![fault];
            let listing = world.listing();
            let choice = select(&listing, &world, None, None).unwrap().choice.unwrap();
            let is_same = choice.member.name == expected.member.name && choice.point == expected.point;
            let has_gap = gaps(&listing, &world).iter().any(|gap| gap.ends_after(world.now()));
            assert!(
                is_same || has_gap || world.summary(&choice).is_none(),
                "seed {seed}: {:?}",
                world.faults
            );
        }
    }
}

#[test]
fn original_is_superseded_only_once_restored_cluster_meets_retention() {
    let days = |copies, days: u32| Retention {
        copies,
        time: HOUR * 24 * days,
    };
    for (own, goes_on, expected_day) in [
        (days(4, 1), false, Some(3)),
        (days(2, 6), false, Some(6)),
        (days(1, 0), false, Some(1)),
        (days(1, 0), true, None),
    ] {
        let mut world = World::default();
        let original = world.add(ORIGINAL, Kind::Chain(own));
        let day = (0..10).find(|day| {
            if goes_on {
                world.add_point(&original, 3 + day);
            }
            let newest = world.add(RESTORED, Kind::Chain(own));
            let is_superseded = world.is_original_superseded(&newest, Run::Point(Keep::Given(own)));
            world.hours += 21;
            is_superseded
        });
        assert_eq!(day, expected_day, "{own:?}");
    }
}

#[test]
fn timeline_follows_restore_and_leaves_out_other_histories() {
    let chain = Kind::Chain(Retention { copies: 7, time: HOUR });
    let mut world = World::default();
    let before_all = world.now() - HOUR;
    let first = world.add(ORIGINAL, chain);
    let since = world.now();
    let second = world.add(ORIGINAL, chain);
    let empty = world.add(EMPTY, chain);
    let restored = world.add(RESTORED, Kind::Full);
    world.add_point(&second, 3);
    let listing = world.listing();
    let timeline = |since, cluster| {
        let selected = select_since(&listing, &world, since, Some(cluster)).unwrap();
        assert!(selected.warnings.concat().contains(&empty));
        let choices = selected.choices.into_iter();
        Vec::from_iter(choices.map(|choice| (&choice.member.name, choice.point.map_or(0, |point| point.number))))
    };
    assert_eq!(
        timeline(since, RESTORED),
        [(&first, 2), (&second, 1), (&second, 2), (&restored, 0)]
    );
    assert_eq!(
        timeline(before_all, ORIGINAL),
        [(&first, 1), (&first, 2), (&second, 1), (&second, 2), (&second, 3)]
    );
}

#[test]
fn select_passes_over_empty_cluster_once_original_has_gone_on() {
    let chain = Kind::Chain(Retention { copies: 7, time: HOUR });
    let selected = |world: &World, at| {
        let listing = world.listing();
        let choice = select(&listing, world, at, None).ok()?.choice.unwrap();
        Some(choice.member.name.clone())
    };
    for (cluster, is_passed_over) in [(EMPTY, true), (RESTORED, false)] {
        let mut world = World::default();
        let first = world.add(ORIGINAL, chain);
        let other = world.add(cluster, chain);
        let meanwhile = world.now() - HOUR;
        world.add_point(&first, 3);
        assert_eq!(selected(&world, None), is_passed_over.then_some(first));
        assert_eq!(selected(&world, Some(meanwhile)).is_none(), is_passed_over);
        let second = world.add(ORIGINAL, chain);
        assert_eq!(selected(&world, None), is_passed_over.then_some(second));
        world.add_point(&other, 3);
        assert_eq!(selected(&world, None), None);
    }
}
