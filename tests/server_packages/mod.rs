//! Checks what users install: the archive, and the packages for Debian, npm and pip. `main.py` beside this file does the work.

use std::process::Command;

use crate::harness::program::run;
use crate::harness::{announce, packages, tests_dir};

#[test]
fn packages_are_complete_and_serve_streams() {
    // It keeps the caller's environment, as Cargo may need a proxy.
    let skipped = run(Command::new(packages::require_python())
        .arg("-B")
        .arg(tests_dir().join("server_packages/main.py"))
        .arg(env!("CARGO_BIN_EXE_weir")));
    skipped.lines().for_each(announce);
}
