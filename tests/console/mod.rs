//! Drives the web console with Chromium against three nodes. The Node.js tests beside this file do the work.

use weir_test_kit::packages;
use weir_test_kit::paths::{binary, tests_dir};
use weir_test_kit::ports::port;
use weir_test_kit::process::{command, require};
use weir_test_kit::program::run;

/// Three for each node.
const PORTS: usize = 9;

fn node_test(script: &str) {
    require(&["curl"]);
    let ports: Vec<String> = (0..PORTS).map(|_| port().to_string()).collect();
    run(command("node")
        .arg(tests_dir().join("console").join(script))
        .arg("--weir")
        .arg(binary())
        .args(["--ports", &ports.join(",")])
        .arg("--playwright")
        .arg(packages::npm("official_clients"))
        .arg("--chromium")
        .arg(packages::chromium()));
}

#[test]
fn pages_work_without_authentication_and_during_failures() {
    node_test("open.mjs");
}

#[test]
fn pages_use_viewer_permissions() {
    node_test("logins.mjs");
}
