//! Runs the profile `ci`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::Value;
use weir_test_kit::{announce, seed};

use super::programs::{jepsen, machine, weir};

#[test]
fn all_runs_of_ci_profile_are_valid() {
    let _machine = machine();
    let weir = weir();
    // The folder stays after the test, with the reports.
    let store = Path::new(env!("CARGO_TARGET_TMPDIR")).join("jepsen-ci");
    if store.exists() {
        fs::remove_dir_all(&store).unwrap();
    }
    let seed = seed().to_string();
    announce(&format!("jepsen: profile ci, seed {seed}, {}", weir.display()));
    let mut command = jepsen();
    command.args(["test-all", "--profile", "ci", "--seed", &seed, "--binary"]);
    command.arg(&weir).arg("--store").arg(&store);
    let output = command.output().unwrap();
    let said = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let skipped = said[1].lines().filter_map(|line| line.strip_prefix("jepsen: skipped "));
    for fault in skipped.collect::<BTreeSet<_>>() {
        announce(&format!("SKIPPED: {fault}"));
    }
    if said[1].contains("no namespaces") {
        announce("SKIPPED: namespaces, so the nodes ran on loopback");
    }
    let table = said[0].rsplit_once("\n\n").map_or("", |(_, table)| table);
    table.lines().for_each(announce);
    assert!(
        output.status.success(),
        "{}: {}\n{}\nreports: {}\n{}",
        output.status,
        said[0],
        said[1],
        store.display(),
        failed_checks(&store)
    );
    assert!(table.contains(" runs in "), "no run was made: {}", said[0]);
    assert_bulk_requests_were_made(&store);
}

/// What the checkers have found. It ends the test's message, as a log may keep only its last lines, and none of the reports.
fn failed_checks(store: &Path) -> String {
    let mut lines = Vec::new();
    for folder in fs::read_dir(store).into_iter().flatten().flatten() {
        for check in checks_of(&folder.path()).unwrap_or_default() {
            if check["verdict"] == "invalid" || check["verdict"] == "unknown" {
                let (name, why, examples) = (&check["name"], &check["why"], &check["examples"]);
                lines.push(format!("{}: {name} {why} {examples}", folder.file_name().display()));
            }
        }
    }
    lines.join("\n")
}

fn checks_of(folder: &Path) -> Option<Vec<Value>> {
    let results = fs::read(folder.join("results.json")).ok()?;
    let results: Value = serde_json::from_slice(&results).ok()?;
    results["checks"].as_array().cloned()
}

fn assert_bulk_requests_were_made(store: &Path) {
    for (run, figure) in [
        ("queue-kill+pause+partition", "bulk-requests-of-several-streams"),
        ("producer-packet+kill", "bulk-requests-of-several-streams"),
        ("queue-kill+pause+partition", "bulk-closes"),
        ("queue-kill+pause+partition", "bulk-keep-alives"),
    ] {
        let statistics = statistics_of(store, run);
        assert!(
            statistics[figure].as_u64() > Some(0),
            "{run} has no {figure}: {statistics}"
        );
    }
}

/// The figures of the checker `run`, for the run of this name.
fn statistics_of(store: &Path, run: &str) -> Value {
    let entries = fs::read_dir(store).expect("the store");
    let mut folders = entries.map(|entry| entry.expect("an entry").path());
    let folder = folders
        .find(|folder| folder.to_string_lossy().ends_with(run))
        .expect(run);
    let checks = checks_of(&folder).expect("the checks");
    let check = checks.iter().find(|check| check["name"] == "run").expect("the checker");
    check["statistics"].clone()
}
