//! Compatibility with released versions: their data opens completely, and whatever was written against them keeps working.
//!
//! `recordings.py` and `interface.py` beside this file do the work. README.md describes the recordings.

use crate::harness::process::command;
use crate::harness::program::run;
use crate::harness::{packages, tests_dir};

/// Runs one of the programs beside this file, which compares the binary with a recording.
fn check(program: &str, names: &[&str]) {
    run(command(packages::require_python())
        .arg("-B")
        .arg(tests_dir().join("upgrade").join(program))
        .arg("check")
        .args(names)
        .arg("--weir")
        .arg(env!("CARGO_BIN_EXE_weir")));
}

#[test]
fn a_store_that_was_closed_opens_whole() {
    check("recordings.py", &["redb-ended"]);
}

#[test]
fn a_store_whose_process_was_killed_opens_whole() {
    check("recordings.py", &["redb-killed"]);
}

#[test]
fn files_that_were_closed_open_whole() {
    check("recordings.py", &["file-ended"]);
}

#[test]
fn files_whose_process_was_killed_open_whole() {
    check("recordings.py", &["file-killed"]);
}

#[test]
fn a_cluster_opens_whole() {
    check("recordings.py", &["cluster"]);
}

#[test]
fn a_store_of_cluster_version_3_that_was_closed_opens_whole() {
    check("recordings.py", &["3/redb-ended"]);
}

#[test]
fn a_store_of_cluster_version_3_whose_process_was_killed_opens_whole() {
    check("recordings.py", &["3/redb-killed"]);
}

#[test]
fn files_of_cluster_version_3_whose_process_was_killed_open_whole() {
    check("recordings.py", &["3/file-killed"]);
}

#[test]
fn a_store_that_was_raised_to_cluster_version_3_opens_whole() {
    check("recordings.py", &["3/raised"]);
}

#[test]
fn a_cluster_of_version_3_opens_whole() {
    check("recordings.py", &["3/cluster"]);
}

#[test]
fn single_nodes_of_cluster_version_4_open_whole() {
    check("recordings.py", &["4/redb-ended", "4/redb-killed", "4/file-killed"]);
}

#[test]
fn a_cluster_of_version_4_opens_whole() {
    check("recordings.py", &["4/cluster"]);
}

#[test]
fn a_backup_of_cluster_version_4_is_restored_whole() {
    check("recordings.py", &["4/backup"]);
}

#[test]
fn a_store_of_cluster_version_5_and_its_cold_tier_open_whole() {
    check("recordings.py", &["5/redb-killed"]);
}

#[test]
fn files_of_cluster_version_5_open_whole() {
    check("recordings.py", &["5/file-killed"]);
}

#[test]
fn a_store_that_was_raised_to_cluster_version_5_and_tiered_opens_whole() {
    check("recordings.py", &["5/raised"]);
}

#[test]
fn a_cluster_of_version_5_and_its_cold_tier_open_whole() {
    check("recordings.py", &["5/cluster"]);
}

#[test]
fn a_backup_with_tiered_data_is_restored_whole() {
    check("recordings.py", &["5/backup"]);
}

#[test]
fn version_6_split_store_opens_whole() {
    check("recordings.py", &["6/redb-killed"]);
}

#[test]
fn version_6_files_open_whole() {
    check("recordings.py", &["6/file-killed"]);
}

#[test]
fn version_6_split_cluster_opens_whole() {
    check("recordings.py", &["6/cluster"]);
}

#[test]
fn version_6_backup_series_is_restored_whole() {
    check("recordings.py", &["6/backups"]);
}

#[test]
fn nothing_that_programs_rely_on_is_gone() {
    check("interface.py", &[]);
}
