//! Runs a node short of memory. `tests/bench/shortage.py` does the work, as it shares its loads with a benchmark.

use crate::harness::process::command;
use crate::harness::program::run;
use crate::harness::{packages, scratch_on_tmpfs, tests_dir};

#[test]
fn greedy_tenants_neither_end_small_node_nor_fail_quiet_tenant() {
    let directory = scratch_on_tmpfs();
    let report = run(command(packages::require_python())
        .arg(tests_dir().join("bench/shortage.py"))
        .arg("--weir")
        .arg(env!("CARGO_BIN_EXE_weir"))
        .arg("--directory")
        .arg(directory.path()));
    println!("{report}");
}
