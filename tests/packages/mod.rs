//! The client packages, built and installed outside the checkout, against three nodes with authentication.

use std::fs;
use std::time::Duration;

use crate::harness::cluster::Cluster;
use crate::harness::process::{command, program};
use crate::harness::program::{Program, run};
use crate::harness::{packages, scratch, seeded, tests_dir};

const JWT_SECRET: &str = "the secret that signs the JWTs of this test";

/// Runs a test with the variables in which its programs find a cluster, its secrets and a seed.
fn with_cluster(test: impl FnOnce([(&str, String); 4])) {
    let secrets = scratch();
    let file = |name: &str, text: &str| {
        let path = secrets.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let operator = file("token", "the operator's token of this test");
    let flags = [
        ["--auth", "on"],
        ["--auth-token-file", &operator],
        ["--auth-jwt-secret-file", &file("secret", JWT_SECRET)],
        ["--auth-jwt-leeway", "0s"],
        ["--webhook-networks", "loopback"],
    ];
    // The harness waits for a new cluster without a token.
    let mut cluster = Cluster::start(&[]);
    cluster.stop_all();
    cluster.set_flags(flags.as_flattened());
    cluster.start_all();
    let admin_url = &cluster.admin_urls()[0];
    let weir = |args: &[&str]| {
        run(program()
            .args(args)
            .args(["--token-file", &operator, "--admin-url", admin_url]))
    };
    weir(&["cluster", "status", "--wait"]);
    let token = weir(&["token", "create", "backend", "--allow", "all:/"]);
    test([
        ("NODES", cluster.urls().join(" ")),
        ("TOKEN", token.trim().to_owned()),
        ("JWT_SECRET", JWT_SECRET.to_owned()),
        ("SEED", seeded().u32(1..).to_string()),
    ]);
}

fn node_test(set: &str, script: &str) {
    let project = packages::npm_with_client(set);
    for name in [script, "support.mjs", "proxy.mjs"] {
        fs::copy(tests_dir().join("packages").join(name), project.path().join(name)).unwrap();
    }
    with_cluster(|variables| {
        run(command("node").arg(script).current_dir(project.path()).envs(variables));
    });
}

#[test]
fn typescript_client_works_behind_faulty_proxy() {
    node_test("packages", "client.mjs");
}

#[test]
fn adapter_works_with_ai_sdk_7() {
    node_test("packages", "ai.mjs");
}

#[test]
fn adapter_works_with_ai_sdk_6() {
    node_test("packages/ai6", "ai.mjs");
}

#[test]
fn python_client_works_behind_faulty_proxy() {
    let (_, python) = packages::python("clients");
    let site = packages::python_client(&python);
    let here = tests_dir().join("packages");
    with_cluster(|variables| {
        let mut proxy = Program::start(
            "proxy.mjs",
            command("node").arg(here.join("proxy.mjs")).envs(variables.clone()),
        );
        let proxies = proxy.line(Duration::from_secs(120)).unwrap();
        let mut test = command(&python);
        test.arg("-B").arg(here.join("client.py")).env("PROXIES", proxies);
        run(test.env("PYTHONPATH", site.path()).envs(variables));
    });
}
