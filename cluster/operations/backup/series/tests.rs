//! A series in a directory.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;

use super::*;
use crate::operations::backup::names::{FILE, Mark, PACKS, POINTS, Retention};
use crate::operations::backup::points::Resumed;
use crate::operations::backup::{GroupFile, Manifest, Provenance};

const CLUSTER: &str = "1a2b3c4d-0000";

struct Home(TempDir);

fn day(number: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(number * 86_400)
}

/// The backups that a prune has removed. It must not have failed in any part.
fn removed(pruned: Result<Pruned, BackupError>) -> Vec<String> {
    let pruned = pruned.unwrap();
    assert!(pruned.failures.is_empty(), "{pruned:?}");
    pruned.removed
}

impl Home {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn series(&self) -> Series {
        Series(Folder::directory(self.0.path()))
    }

    fn inventory(&self) -> Inventory {
        Inventory::load(&self.series().0).unwrap()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn finish(target: &Target, at: SystemTime) {
        target.folder().write("group-1", b"data").unwrap();
        let mut manifest = Manifest {
            cluster: CLUSTER.to_owned(),
            begun_at: humantime::format_rfc3339_seconds(at).to_string(),
            replication_factor: 1,
            groups: vec![GroupFile { bytes: 4, checksum: 0 }],
            tokens: Vec::new(),
            provenance: Provenance::default(),
        };
        target.finish(&mut manifest).unwrap();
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
        // Its manifest has no time of completion either.
        let mut manifest = Manifest::read(&Folder::directory(&self.path(&name))).unwrap();
        manifest.provenance = Provenance::default();
        manifest.write(&self.path(&name)).unwrap();
        name
    }

    fn names(&self) -> Vec<String> {
        self.inventory().list().into_iter().map(|backup| backup.name).collect()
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

    assert_eq!(removed(home.series().prune(&made[7], 2)).len(), 5);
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
    assert_eq!(removed(home.series().prune(&newest, 2)), [&*unfinished, &oldest]);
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
    let prune = |since| {
        removed(
            home.inventory()
                .prune(&made[5], Run::Point(Keep::Given(retention(since)))),
        )
    };
    assert!(prune(0).is_empty());
    assert_eq!(prune(8), [&*made[1], &made[0]]);
    assert!(
        removed(home.series().prune(&made[5], 1)).is_empty(),
        "the time is recorded"
    );
    assert_eq!(prune(900), [&*made[3], &made[2]]);
    assert!(
        removed(home.series().prune(&made[5], 1)).is_empty(),
        "the count is recorded"
    );
    let (recorded, _) = retention::inherited(&home.inventory().listing, CLUSTER, retention(0));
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
        removed(self.inventory().prune(&name, Run::Point(keep)));
        (name, self.retention().0.copies)
    }

    fn retention(&self) -> (Retention, usize) {
        retention::inherited(&self.inventory().listing, CLUSTER, copies(7))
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
    removed(home.inventory().prune(&original, Run::Point(Keep::Given(copies(1)))));
    assert_eq!(home.retention(), (copies(7), 1));
    removed(home.inventory().prune(&original, Run::Point(Keep::Given(copies(30)))));
    assert_eq!(home.retention(), (copies(30), 1));
    fs::remove_file(home.path(&original).join("keep-30-0s")).unwrap();
    assert_eq!(home.retention(), (copies(30), 1));
}

#[test]
fn full_backup_raises_recorded_retention() {
    let home = Home::new();
    home.retain(1, Keep::Given(copies(1)));
    removed(home.series().prune(&home.back_up(day(2)), 30));
    assert_eq!(home.retain(3, Keep::Recorded(copies(7))).1, 30);
    assert_eq!(home.names().len(), 3);
}

#[test]
fn lost_points_are_reported_without_an_earlier_chain() {
    let home = Home::new();
    let last = home.back_up(day(1));
    let reason = || match home.inventory().resume_chain(CLUSTER, None).unwrap() {
        Resumed::Damaged(reason) => Some(reason),
        _ => None,
    };
    assert_eq!(reason(), None);
    let lost = Series::name(CLUSTER, "1970-01-09T00:00:00Z");
    fs::write(home.path(&format!(".folder-2-{lost}")), "").unwrap();
    assert_eq!(reason().unwrap(), format!("the folder {lost} is missing"));
    fs::create_dir(home.path(&last).join(PACKS)).unwrap();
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
    Mark::Number(1).write(quick_target.folder()).unwrap();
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
    fs::create_dir(home.path(&killed).join(POINTS)).unwrap();
    assert_eq!(home.latest(), home.path(&complete));
}

#[test]
fn interrupted_full_copy_is_removed_and_running_one_is_named() {
    let home = Home::new();
    let complete = home.back_up(day(1));
    let (killed, _) = home.series().begin(CLUSTER, day(2)).unwrap();
    let (running, _target) = home.series().begin(CLUSTER, day(3)).unwrap();
    for name in [&killed, &running] {
        fs::create_dir(home.path(name).join(PACKS)).unwrap();
        fs::write(home.path(name).join("packs/0000001-a"), "abc").unwrap();
    }
    assert_eq!(home.inventory().list()[1].bytes, 3);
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
    assert_eq!(removed(home.series().prune(&new, 1)), [&*old]);
    assert_eq!((home.names(), elsewhere.names()), (vec![new], vec![old]));
}

#[test]
fn prune_keeps_later_and_running_backups() {
    let home = Home::new();
    let (slow, target) = home.series().begin(CLUSTER, day(9)).unwrap();
    let quick = home.back_up(day(1));
    assert!(removed(home.series().prune(&quick, 1)).is_empty());
    Home::finish(&target, day(9));
    assert!(removed(home.series().prune(&slow, 1)).is_empty());
    let _running = home.series().begin(CLUSTER, day(2)).unwrap();
    assert_eq!(home.latest(), home.path(&quick));
    assert!(home.series().find_latest().unwrap().warnings[0].contains("is unfinished"));
}

#[test]
fn backup_that_has_lost_its_number_displaces_no_later_one() {
    let home = Home::new();
    let [oldest, middle] = [1, 2].map(|at| home.back_up(day(at)));
    fs::remove_file(home.path(&oldest).join("number-1")).unwrap();
    assert_eq!(home.latest(), home.path(&middle));
    assert_eq!(removed(home.series().prune(&home.back_up(day(3)), 2)), [oldest]);
}
