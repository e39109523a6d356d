//! Runs the protocol's official test suite (npm `@durable-streams/server-conformance-tests`) on each backend, over HTTPS with
//! a login, on each node of a cluster, and through a proxy that sends consecutive requests to different nodes while
//! groups are split.
//!
//! The data is on a tmpfs: the suite sleeps for 1.5 s of a 2 s TTL, so it fails if a write takes more than 0.5 s.

use serde_json::Value;
use weir_test_kit::certificates::Authority;
use weir_test_kit::dev_cluster::DevCluster;
use weir_test_kit::nginx::Nginx;
use weir_test_kit::paths::scratch;
use weir_test_kit::process::{command, program};
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;
use weir_test_kit::{announce, packages};

/// How many tests the pinned version of the suite has, those for subscriptions among them.
const TESTS: usize = 338;

#[test]
fn memory_passes_official_suite() {
    passes(Storage::Memory);
}

#[test]
fn file_passes_official_suite() {
    passes(Storage::File);
}

#[test]
fn redb_passes_official_suite() {
    passes(Storage::Redb);
}

#[test]
fn compat_reference_passes_official_suite() {
    let weir = Server::start_with(Storage::Memory, &[&FLAGS[..], &["--compat", "reference"]].concat());
    passes_at("compat", &weir.url);
}

/// The suite tests the server's own timeout of long-polls, and waits for it. It receives webhooks on this machine.
const FLAGS: [&str; 4] = ["--long-poll-timeout", "1s", "--webhook-networks", "loopback"];

#[test]
fn https_with_logins_passes_official_suite() {
    let (authority, directory) = (Authority::generate(), scratch());
    let [certificate, key] = authority.server();
    let (token, file) = ("a token that the whole suite uses", directory.path().join("token"));
    std::fs::write(&file, token).unwrap();
    let tls = ["--tls-cert", &certificate, "--tls-key", &key];
    let logins = ["--auth", "on", "--auth-token-file", file.to_str().unwrap()];
    let weir = Server::start_with(Storage::Memory, &[&FLAGS[..], &tls, &logins].concat());
    let ca = authority.text("ca.crt");
    passes_with(
        "https",
        &weir.url,
        &[("NODE_EXTRA_CA_CERTS", &ca), ("WEIR_TOKEN", token)],
    );
}

#[test]
fn each_cluster_node_passes_official_suite() {
    let cluster = DevCluster::start(&FLAGS);
    for (number, url) in (1..).zip(cluster.urls()) {
        passes_at(&format!("node-{number}-of-3"), &url);
    }
    cluster.assert_replicas_equal();
}

const REQUESTS_PER_SPLIT: usize = 60;

/// The proxy distributes requests round-robin.
#[test]
fn splitting_cluster_behind_proxy_passes_official_suite() {
    let cluster = DevCluster::start(&FLAGS);
    let proxy = Nginx::start(&cluster.urls());
    let split = |args: &[&str]| {
        let mut command = program();
        command.args(["cluster", "split", "--admin-url", &cluster.admin_urls()[0]]);
        let output = command.args(args).output().unwrap();
        String::from_utf8(output.stdout)
            .ok()
            .filter(|_| output.status.success())
    };
    eventually("the splits are accepted", || split(&["--to", "8"]).is_some());
    // The splits keep pace with the suite. By the clock, a busy machine would get more groups, and so get busier.
    let url = proxy.url();
    std::thread::scope(|scope| {
        let suite = scope.spawn(|| passes_at("nginx-over-3", &url));
        while !suite.is_finished() {
            let requests: usize = proxy.requests().values().sum();
            split(&["--to", &(8 + requests / REQUESTS_PER_SPLIT).to_string()]);
            std::thread::sleep(std::time::Duration::from_secs(1));
        }
    });
    let groups = split(&["--cancel", "--wait"]).unwrap();
    announce(groups.trim());
    assert_ne!(groups, "the cluster has 3 groups\n");
    let requests = proxy.requests();
    let (least, most) = (requests.values().min().copied(), requests.values().max().copied());
    announce(&format!("requests by node: {requests:?}"));
    // Every node must have got requests. nginx logs a request when it ends, so a few may be missing.
    assert_eq!(requests.len(), 3);
    assert!(
        least.unwrap() > 300 && most.unwrap() - least.unwrap() < 20,
        "{requests:?}"
    );
    cluster.assert_replicas_equal();
}

fn passes(storage: Storage) {
    let weir = Server::start_on_tmpfs(storage, &FLAGS);
    passes_at(storage.name(), &weir.url);
}

fn passes_at(what: &str, url: &str) {
    passes_with(what, url, &[]);
}

fn passes_with(what: &str, url: &str, variables: &[(&str, &str)]) {
    let tests = run_suite(url, variables);
    let count = |status: &str| tests.iter().filter(|test| test.status == status).count();
    let (passed, failed) = (count("passed"), count("failed"));
    let skipped = tests.len() - passed - failed;
    announce(&format!(
        "conformance-{what}: {passed} passed, {failed} failed, {skipped} skipped"
    ));
    for test in tests.iter().filter(|test| test.status != "passed") {
        eprintln!("{}: {}\n    {}", test.status, test.name, test.message);
    }
    assert_eq!((passed, failed, skipped), (TESTS, 0, 0), "passed, failed, skipped");
}

#[derive(Debug)]
struct Test {
    name: String,
    status: String,
    message: String,
}

/// Runs the suite once, without retries. The results come from vitest's JSON report.
fn run_suite(url: &str, variables: &[(&str, &str)]) -> Vec<Test> {
    let directory = packages::npm("conformance");
    let scratch = scratch();
    let report = scratch.path().join("report.json");
    let output = command("node")
        .args([
            "node_modules/vitest/vitest.mjs",
            "run",
            "--config",
            "vitest.config.mjs",
            "--reporter=json",
        ])
        .arg(format!("--outputFile={}", report.display()))
        .current_dir(&directory)
        .env("WEIR_URL", url)
        .env("SEED", weir_test_kit::seed().to_string())
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    // vitest also fails if a test fails, so its exit status says less than the report.
    let Ok(report) = std::fs::read(&report) else {
        panic!("vitest wrote no report\n{}", String::from_utf8_lossy(&output.stderr));
    };
    let report: Value = serde_json::from_slice(&report).unwrap();
    let files = report["testResults"].as_array().unwrap();
    assert_eq!(files.len(), 1, "test files: {report}");
    files[0]["assertionResults"]
        .as_array()
        .unwrap()
        .iter()
        .map(Test::read)
        .collect()
}

impl Test {
    fn read(result: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Self {
            name: text(&result["fullName"]),
            status: text(&result["status"]),
            message: text(&result["failureMessages"][0]),
        }
    }
}
