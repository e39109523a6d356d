//! Drives the web console with Chromium against three nodes. The Node.js tests beside this file do the work.

use crate::harness::process::{command, require};
use crate::harness::program::run;
use crate::harness::{packages, port, tests_dir};

/// Three for each node.
const PORTS: usize = 9;

fn node_test(script: &str) {
    require(&["curl"]);
    let ports: Vec<String> = (0..PORTS).map(|_| port().to_string()).collect();
    run(command("node")
        .arg(tests_dir().join("console").join(script))
        .args(["--weir", env!("CARGO_BIN_EXE_weir")])
        .args(["--ports", &ports.join(",")])
        .arg("--playwright")
        .arg(packages::npm("clients"))
        .arg("--chromium")
        .arg(packages::chromium()));
}

#[test]
fn every_page_works_without_authentication_and_through_failures() {
    node_test("open.mjs");
}

#[test]
fn every_page_uses_the_permissions_of_the_viewer() {
    node_test("logins.mjs");
}
