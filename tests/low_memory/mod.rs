//! Runs a node short of memory. `tests/bench/shortage.py` does the work, as it shares its loads with a benchmark.

use weir_test_kit::packages;
use weir_test_kit::paths::{binary, scratch_on_tmpfs, tests_dir};
use weir_test_kit::process::command;
use weir_test_kit::program::run;

#[test]
fn greedy_tenants_neither_end_small_node_nor_fail_quiet_tenant() {
    let directory = scratch_on_tmpfs();
    let report = run(command(packages::require_python())
        .arg(tests_dir().join("bench/shortage.py"))
        .arg("--weir")
        .arg(binary())
        .arg("--directory")
        .arg(directory.path()));
    println!("{report}");
}
