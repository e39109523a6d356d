//! Runs the manual's examples and snippets. The Node.js tests beside this file do the work.

use crate::harness::process::{command, require};
use crate::harness::program::run;
use crate::harness::{packages, tests_dir};

const EXAMPLES: &str = "../src/docs/examples";

/// Runs `script`, which takes its Python packages from the set `python`.
fn node_test(script: &str, python: &str) {
    require(&["curl"]);
    run(command("node")
        .arg(tests_dir().join("examples").join(script))
        .arg("--weir")
        .arg(env!("CARGO_BIN_EXE_weir"))
        .arg("--packages")
        .arg(packages::npm(EXAMPLES))
        .arg("--playwright")
        .arg(packages::npm("clients"))
        .arg("--python")
        .arg(packages::python(python).1)
        .arg("--chromium")
        .arg(packages::chromium()));
}

#[test]
fn examples_run_on_three_nodes_with_tls_and_auth() {
    node_test("cluster.mjs", EXAMPLES);
}

#[test]
fn snippets_and_chat_run_on_plain_server() {
    node_test("single.mjs", "clients");
}

#[test]
fn chat_serves_many_users_and_examples_survive_partition() {
    node_test("users.mjs", EXAMPLES);
}
