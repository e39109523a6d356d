//! A node on a large machine. The Python beside this file does the work.

use crate::harness::process::{BINARY, command, require};
use crate::harness::program::run;
use crate::harness::{scratch, tests_dir};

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
        .arg(BINARY)
        .arg(scratch.path())
        .arg(case));
}
