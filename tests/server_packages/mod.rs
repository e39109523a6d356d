//! Checks what users install: the archive, and the packages for Debian, npm and pip. `main.py` beside this file does the work.

use std::process::Command;

use weir_test_kit::paths::{binary, tests_dir};
use weir_test_kit::program::run;
use weir_test_kit::{announce, packages};

#[test]
fn packages_are_complete_and_serve_streams() {
    // It keeps the caller's environment, as Cargo may need a proxy.
    let skipped = run(Command::new(packages::require_python())
        .arg("-B")
        .arg(tests_dir().join("server_packages/main.py"))
        .arg(binary()));
    skipped.lines().for_each(announce);
}
