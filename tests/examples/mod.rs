//! Runs the manual's examples and snippets. The Node.js tests beside this file do the work.

use std::env::join_paths;
use std::path::PathBuf;

use weir_test_kit::packages;
use weir_test_kit::paths::{binary, tests_dir};
use weir_test_kit::process::{command, require};
use weir_test_kit::program::run;

const EXAMPLES: &str = "../src/docs/examples";
const RECIPES: &str = "../src/docs/examples/recipes";

fn node_test(script: &str) {
    node_test_with(script, &[], &[]);
}

/// Runs a script with further options, and with further directories of Python packages.
fn node_test_with(script: &str, options: &[String], sites: &[PathBuf]) {
    require(&["curl"]);
    let project = packages::npm_with_client(EXAMPLES);
    let (_, python) = packages::python(EXAMPLES);
    let site = packages::python_client(&python);
    let mut python_path = sites.to_vec();
    python_path.push(site.path().to_owned());
    run(command("node")
        .arg(tests_dir().join("examples").join(script))
        .args(options)
        .arg("--weir")
        .arg(binary())
        .arg("--packages")
        .arg(project.path())
        .arg("--clients")
        .arg(packages::npm("official_clients"))
        .arg("--python")
        .arg(python)
        .arg("--python-path")
        .arg(join_paths(python_path).unwrap())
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
fn orders_take_effect_once_through_crashes() {
    node_test("orders.mjs");
}

#[test]
fn sessions_get_one_answer_through_killed_and_frozen_workers() {
    node_test("sessions.mjs");
}

#[test]
fn replies_arrive_once_through_faults() {
    require(&["nginx", "/usr/sbin/nginx"]);
    node_test("faults.mjs");
}

#[test]
fn nextjs_and_fastapi_relay_replies_through_faults() {
    let nextjs = packages::npm(&format!("{EXAMPLES}/nextjs"));
    let (_, python) = packages::python(EXAMPLES);
    let fastapi = packages::python_site(&python, &format!("{EXAMPLES}/fastapi"));
    node_test_with("relay.mjs", &[format!("--nextjs={}", nextjs.display())], &[fastapi]);
}

#[test]
fn agent_behind_queue_serves_session_through_faults() {
    let (_, python) = packages::python(EXAMPLES);
    let agent = packages::python_site(&python, &format!("{EXAMPLES}/agent"));
    node_test_with("agent.mjs", &[], &[agent]);
}

#[test]
fn recipes_serve_replies_through_a_deploy() {
    require(&["redis-server"]);
    let ag_ui = packages::npm("examples/ag_ui");
    let (_, python) = packages::python(EXAMPLES);
    let site = packages::python_site(&python, RECIPES);
    let options = [recipes_option(), format!("--ag-ui={}", ag_ui.display())];
    node_test_with("recipes.mjs", &options, &[site]);
}

#[test]
fn page_shows_each_word_once_through_lost_connections() {
    node_test_with("page.mjs", &[recipes_option()], &[]);
}

fn recipes_option() -> String {
    format!("--recipes={}", packages::npm(RECIPES).display())
}
