//! Runs the profile `ci`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use super::programs::{announce, jepsen, machine, weir};

/// Time limit for all runs together. They take a quarter of it on a slow machine.
const LIMIT: Duration = Duration::from_secs(1200);

#[test]
fn all_runs_of_ci_profile_are_valid() {
    let _machine = machine();
    let weir = weir();
    // The folder stays after the test, with the reports.
    let store = Path::new(env!("CARGO_TARGET_TMPDIR")).join("jepsen-ci");
    if store.exists() {
        fs::remove_dir_all(&store).unwrap();
    }
    let seed = fastrand::u64(..1_000_000).to_string();
    announce(&format!("jepsen: profile ci, seed {seed}, {}", weir.display()));
    let started = Instant::now();
    let mut command = jepsen();
    command.args(["test-all", "--profile", "ci", "--seed", &seed, "--binary"]);
    command.arg(&weir).arg("--store").arg(&store);
    let output = command.output().unwrap();
    let took = started.elapsed();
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
        "{}: {}\n{}\nreports: {}",
        output.status,
        said[0],
        said[1],
        store.display()
    );
    assert!(table.contains(" runs in "), "no run was made: {}", said[0]);
    assert!(took < LIMIT, "the runs took {took:?}");
}
