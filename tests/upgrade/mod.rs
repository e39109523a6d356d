//! Compatibility with released versions: their data opens completely, and their interface changes only as the changelog says.
//!
//! The Python programs beside this file do the work. README.md describes the recordings.

use weir_test_kit::disk::Disk;
use weir_test_kit::packages;
use weir_test_kit::paths::{binary, tests_dir};
use weir_test_kit::process::command;
use weir_test_kit::program::run;
use weir_test_kit::s3::S3;

/// Runs one of the programs beside this file, which compares the binary with a recording.
fn check(program: &str, arguments: &[&str]) {
    let s3 = S3::start();
    s3.bucket().name = Some("recorded".to_owned());
    run(command(packages::require_python())
        .env("WEIR_TEST_BUCKET_ENDPOINT", &s3.endpoint)
        .arg("-B")
        .arg(tests_dir().join("upgrade").join(program))
        .arg("check")
        .args(arguments)
        .arg("--weir")
        .arg(binary()));
}

/// Whether the programs may mount file systems. If not, this announces that the running test is skipped.
fn may_mount() -> bool {
    Disk::mount_or_skip(16 << 20).is_some()
}

#[test]
fn closed_store_opens_intact() {
    check("recordings.py", &["redb-ended"]);
}

#[test]
fn killed_store_opens_intact() {
    check("recordings.py", &["redb-killed"]);
}

#[test]
fn closed_files_open_intact() {
    check("recordings.py", &["file-ended"]);
}

#[test]
fn killed_files_open_intact() {
    check("recordings.py", &["file-killed"]);
}

#[test]
fn cluster_opens_intact() {
    check("recordings.py", &["cluster"]);
}

#[test]
fn version_3_closed_store_opens_intact() {
    check("recordings.py", &["3/redb-ended"]);
}

#[test]
fn version_3_killed_store_opens_intact() {
    check("recordings.py", &["3/redb-killed"]);
}

#[test]
fn version_3_killed_files_open_intact() {
    check("recordings.py", &["3/file-killed"]);
}

#[test]
fn version_3_upgraded_store_opens_intact() {
    check("recordings.py", &["3/raised"]);
}

#[test]
fn version_3_cluster_opens_intact() {
    check("recordings.py", &["3/cluster"]);
}

#[test]
fn version_4_single_nodes_open_intact() {
    check("recordings.py", &["4/redb-ended", "4/redb-killed", "4/file-killed"]);
}

#[test]
fn version_4_cluster_opens_intact() {
    check("recordings.py", &["4/cluster"]);
}

#[test]
fn version_4_backup_is_restored_intact() {
    check("recordings.py", &["4/backup"]);
}

#[test]
fn version_5_tiered_store_opens_intact() {
    check("recordings.py", &["5/redb-killed"]);
}

#[test]
fn version_5_files_open_intact() {
    check("recordings.py", &["5/file-killed"]);
}

#[test]
fn version_5_upgraded_and_tiered_store_opens_intact() {
    check("recordings.py", &["5/raised"]);
}

#[test]
fn version_5_tiered_cluster_opens_intact() {
    check("recordings.py", &["5/cluster"]);
}

#[test]
fn version_5_tiered_backup_is_restored_intact() {
    check("recordings.py", &["5/backup"]);
}

#[test]
fn version_6_split_store_opens_intact() {
    check("recordings.py", &["6/redb-killed"]);
}

#[test]
fn version_6_files_open_intact() {
    check("recordings.py", &["6/file-killed"]);
}

#[test]
fn version_6_split_cluster_opens_intact() {
    check("recordings.py", &["6/cluster"]);
}

#[test]
fn version_6_backup_series_is_restored_intact() {
    check("recordings.py", &["6/backups"]);
}

#[test]
fn version_7_store_opens_intact_and_continues_its_points() {
    check("recordings.py", &["7/redb-killed"]);
}

#[test]
fn version_7_files_open_intact() {
    check("recordings.py", &["7/file-killed"]);
}

#[test]
fn version_7_recovered_cluster_opens_intact() {
    check("recordings.py", &["7/cluster"]);
}

#[test]
fn version_7_points_are_restored_intact() {
    check("recordings.py", &["7/points"]);
}

#[test]
fn version_8_store_opens_intact_and_continues_its_imports() {
    check("recordings.py", &["8/redb-killed"]);
}

#[test]
fn version_8_files_open_intact() {
    check("recordings.py", &["8/file-killed"]);
}

#[test]
fn version_8_cordoned_cluster_opens_intact() {
    check("recordings.py", &["8/cluster"]);
}

#[test]
fn version_8_points_are_restored_intact() {
    check("recordings.py", &["8/points"]);
}

#[test]
fn version_9_store_opens_intact_and_keeps_its_start_timeouts() {
    check("recordings.py", &["9/redb-killed"]);
}

#[test]
fn version_9_files_open_intact() {
    check("recordings.py", &["9/file-killed"]);
}

#[test]
fn version_9_cluster_opens_intact() {
    check("recordings.py", &["9/cluster"]);
}

#[test]
fn version_9_points_are_restored_intact() {
    check("recordings.py", &["9/points"]);
}

#[test]
fn version_10_store_opens_intact() {
    check("recordings.py", &["10/redb-killed"]);
}

#[test]
fn version_10_files_open_intact_from_a_long_journal_on_its_own_volume() {
    if may_mount() {
        check("recordings.py", &["10/file-killed"]);
    }
}

#[test]
fn version_10_cluster_opens_intact_with_its_pulled_copies() {
    check("recordings.py", &["10/cluster"]);
}

#[test]
fn version_10_points_are_restored_intact() {
    check("recordings.py", &["10/points"]);
}

#[test]
fn version_1_cluster_switches_without_a_dead_node() {
    check("switch.py", &["cluster", "--case", "first-dead"]);
}

#[test]
fn version_9_survivor_waits_for_a_recovery() {
    check("switch.py", &["9/cluster", "--case", "lost-majority"]);
}

#[test]
fn version_9_store_switches_on_a_full_disk() {
    if may_mount() {
        check("switch.py", &["9/redb-killed", "--case", "full-disk"]);
    }
}

#[test]
fn version_1_store_outlasts_kills_during_its_switch() {
    for case in ["killed-after-meta", "killed-after-group"] {
        check("switch.py", &["redb-killed", "--case", case]);
    }
}

#[test]
fn version_3_store_stays_unchanged_while_switches_are_off() {
    check("switch.py", &["3/raised", "--case", "refused"]);
}

#[test]
fn released_replies_are_read_unchanged() {
    // The tests of the packages install the same environment.
    let (_, python) = packages::python_on("python-oldest", "client_packages");
    let site = packages::python_client(&python);
    let project = packages::npm_with_client("client_packages");
    let arguments = [
        ["--project", project.path().to_str().unwrap()],
        ["--python", python.to_str().unwrap()],
        ["--site", site.path().to_str().unwrap()],
    ];
    check("replies.py", arguments.as_flattened());
}

#[test]
fn released_interface_is_still_supported() {
    check("interface.py", &[]);
}
