//! Runs the manual's examples and snippets. The Node.js tests beside this file do the work.

use crate::harness::process::{command, require};
use crate::harness::program::run;
use crate::harness::{packages, tests_dir};

const EXAMPLES: &str = "../src/docs/examples";

fn node_test(script: &str) {
    require(&["curl"]);
    let project = packages::npm_with_client(EXAMPLES);
    let (_, python) = packages::python(EXAMPLES);
    let site = packages::python_client(&python);
    run(command("node")
        .arg(tests_dir().join("examples").join(script))
        .arg("--weir")
        .arg(env!("CARGO_BIN_EXE_weir"))
        .arg("--packages")
        .arg(project.path())
        .arg("--clients")
        .arg(packages::npm("clients"))
        .arg("--python")
        .arg(python)
        .arg("--python-path")
        .arg(site.path())
        .arg("--chromium")
        .arg(packages::chromium()));
}

#[test]
fn examples_run_on_three_nodes_with_tls_and_auth() {
    node_test("cluster.mjs");
}

#[test]
fn snippets_and_chats_run_on_plain_server() {
    node_test("single.mjs");
}

#[test]
fn chat_serves_many_users_and_examples_survive_partition() {
    node_test("users.mjs");
}

#[test]
fn replies_arrive_once_through_faults() {
    require(&["nginx", "/usr/sbin/nginx"]);
    node_test("faults.mjs");
}
