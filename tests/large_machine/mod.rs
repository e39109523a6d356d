//! A node on a large machine. The Python beside this file does the work.

use weir_test_kit::paths::{binary, scratch, tests_dir};
use weir_test_kit::process::{command, require};
use weir_test_kit::program::run;

#[test]
fn idle_node_stays_small() {
    check("idle");
}

#[test]
fn busy_node_bounds_its_threads() {
    check("busy");
}

fn check(case: &str) {
    require(&["cc"]);
    let scratch = scratch();
    let script = tests_dir().join("large_machine/main.py");
    run(command("python3")
        .arg("-B")
        .arg(script)
        .arg(binary())
        .arg(scratch.path())
        .arg(case));
}
