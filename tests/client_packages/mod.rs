//! The client packages, built and installed outside the checkout, against three nodes with authentication.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::{binary, scratch, tests_dir};
use weir_test_kit::process::{command, program, require};
use weir_test_kit::program::{Program, run};
use weir_test_kit::{packages, seeded};

const JWT_SECRET: &str = "the secret that signs the JWTs of this test";
const PATIENCE: Duration = Duration::from_secs(300);

/// Keeps Deno and Bun from contacting their makers.
const OFFLINE: [(&str, &str); 2] = [("DENO_NO_UPDATE_CHECK", "1"), ("DO_NOT_TRACK", "1")];

/// A cluster with authentication.
struct Fixture {
    cluster: Cluster,
    operator_token_file: String,
    _secrets: TempDir,
}

impl Fixture {
    fn start() -> Self {
        let secrets = scratch();
        let file = |name: &str, text: &str| {
            let path = secrets.path().join(name);
            fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let operator_token_file = file("token", "the operator's token of this test");
        let secret_file = file("secret", JWT_SECRET);
        let flags = [
            ["--auth", "on"],
            ["--auth-token-file", &operator_token_file],
            ["--auth-jwt-secret-file", &secret_file],
            ["--auth-jwt-leeway", "0s"],
            ["--webhook-networks", "loopback"],
            ["--stream-roots", "teams/*"],
        ];
        // The kit waits for a new cluster without a token.
        let mut cluster = Cluster::start(&[]);
        cluster.stop_all();
        cluster.set_flags(flags.as_flattened());
        let mut fixture = Self {
            cluster,
            operator_token_file,
            _secrets: secrets,
        };
        fixture.start_nodes();
        fixture
    }

    fn start_nodes(&mut self) {
        self.cluster.start_all();
        self.weir(&["cluster", "status", "--wait"]);
    }

    fn weir(&self, args: &[&str]) -> String {
        let admin_url = &self.cluster.admin_urls()[0];
        run(program()
            .args(args)
            .args(["--token-file", &self.operator_token_file, "--admin-url", admin_url]))
    }

    /// Creates a token. Returns the variables in which programs find that, the cluster and a seed.
    fn variables(&self) -> [(&'static str, String); 4] {
        let token = self.weir(&["token", "create", "backend", "--allow", "all:/"]);
        [
            ("NODES", self.cluster.urls().join(" ")),
            ("TOKEN", token.trim().to_owned()),
            ("JWT_SECRET", JWT_SECRET.to_owned()),
            ("SEED", seeded().u32(1..).to_string()),
        ]
    }
}

/// A directory with the npm packages of `set`, the TypeScript package and its tests.
fn typescript_project(set: &str) -> packages::Project {
    let project = packages::npm_with_client(set);
    for entry in fs::read_dir(tests_dir().join("client_packages"))
        .unwrap()
        .map(Result::unwrap)
    {
        let is_script = entry.path().extension().is_some_and(|extension| extension == "mjs");
        if is_script || entry.file_name() == "replies.json" || entry.file_name() == "events.json" {
            fs::copy(entry.path(), project.path().join(entry.file_name())).unwrap();
        }
    }
    let host = tests_dir().join("client_packages/shared/host.mjs");
    fs::copy(host, project.path().join("host.mjs")).unwrap();
    project
}

/// Runs the cases that both packages share. `node` makes their command, and `host` is that of the program with the package.
fn run_shared_cases(node: impl Fn() -> Command, host: &[&OsStr]) {
    for script in ["options.mjs", "workers.mjs"] {
        run(node()
            .arg(tests_dir().join("client_packages/shared").join(script))
            .args(host));
    }
}

/// Tests the TypeScript package in a runtime, whose `flags` precede a script.
fn test_typescript(set: &str, runtime: &Path, flags: &[&str]) {
    let project = typescript_project(set);
    let certificates = project.path().join("certificates");
    run(program().args(["cert", "ca", "--dir"]).arg(&certificates));
    run(program()
        .args(["cert", "node", "localhost", "127.0.0.1", "--dir"])
        .arg(&certificates));
    let fixture = Fixture::start();
    let variables = fixture.variables();
    let in_project = |executable: &Path| {
        let mut test = command(executable);
        test.current_dir(project.path()).envs(variables.clone()).envs(OFFLINE);
        test.env("DENO_DIR", project.path().join("deno"));
        test.env("CERTIFICATES", &certificates);
        test
    };
    for script in [
        "client.mjs",
        "sender.mjs",
        "events.mjs",
        "page.mjs",
        "ai.mjs",
        "replies.mjs",
        "parity.mjs",
    ] {
        run(in_project(runtime).args(flags).arg(script));
    }
    run(in_project(Path::new("node"))
        .arg("runtime.mjs")
        .arg(runtime)
        .args(flags));
    let mut host = vec![runtime.as_os_str()];
    host.extend(flags.iter().map(OsStr::new));
    host.push(OsStr::new("host.mjs"));
    run_shared_cases(|| in_project(Path::new("node")), &host);
    use_oldest_sdk(project.path());
    run(in_project(runtime).args(flags).arg("parity.mjs"));
}

/// Replaces `ai` with the first release of its major version, which each set has under an alias.
fn use_oldest_sdk(project: &Path) {
    let modules = project.join("node_modules");
    fs::remove_dir_all(modules.join("ai")).unwrap();
    fs::rename(modules.join("ai-oldest"), modules.join("ai")).unwrap();
}

#[test]
fn typescript_client_works_on_oldest_node_with_ai_sdk_6() {
    test_typescript("client_packages/ai6", &require(&["node-oldest"]), &[]);
}

#[test]
fn typescript_client_works_on_newest_node_with_ai_sdk_7() {
    test_typescript("client_packages", &require(&["node-newest"]), &[]);
}

#[test]
fn typescript_client_works_in_deno() {
    test_typescript(
        "client_packages",
        &packages::npm_runtime("@deno", "deno"),
        &["run", "--allow-all"],
    );
}

#[test]
fn typescript_client_works_in_bun() {
    test_typescript("client_packages", &packages::npm_runtime("@oven", "bin/bun"), &["run"]);
}

#[test]
fn typescript_writers_store_each_message_once_through_kills_and_split() {
    let project = typescript_project("client_packages");
    let mut fixture = Fixture::start();
    let mut script = command("node");
    script
        .arg("faults.mjs")
        .current_dir(project.path())
        .envs(fixture.variables());
    let mut writers = store_more(Program::start("faults.mjs", &mut script));
    for node in 0..NODES {
        fixture.cluster.kill(node);
        writers = store_more(writers);
        fixture.start_nodes();
    }
    fixture.weir(&["cluster", "split", "1", "--wait"]);
    writers = store_more(writers);
    writers.tell("end");
    writers.finish(PATIENCE);
}

/// Waits until each writer of `faults.mjs` has stored more.
fn store_more(mut writers: Program) -> Program {
    writers.tell("more");
    if writers.line(PATIENCE).is_none() {
        writers.finish(PATIENCE);
        panic!("faults.mjs ended early");
    }
    writers
}

/// The shared cases run with one of the two classes, which `class` names for `host.py`.
fn test_python(interpreter: &str, class: &str) {
    let (_, python) = packages::python_on(interpreter, "client_packages");
    let site = packages::python_client(&python);
    let here = tests_dir().join("client_packages");
    let fixture = Fixture::start();
    let variables = fixture.variables();
    let mut proxy = Program::start(
        "proxy.mjs",
        command("node").arg(here.join("proxy.mjs")).envs(variables.clone()),
    );
    let proxies = proxy.line(PATIENCE).unwrap();
    let mut test = command(&python);
    test.arg("-B").arg(here.join("client.py")).env("PROXIES", proxies);
    test.env("WEIR", binary());
    run(test.env("PYTHONPATH", site.path()).envs(variables.clone()));
    let node = || {
        let mut node = command("node");
        node.env("PYTHONPATH", site.path()).envs(variables.clone());
        node
    };
    let host = here.join("shared/host.py");
    run_shared_cases(node, &[python.as_os_str(), host.as_os_str(), OsStr::new(class)]);
}

#[test]
fn python_client_works_on_oldest_python() {
    test_python("python-oldest", "blocking");
}

#[test]
fn python_client_works_on_newest_python() {
    test_python("python-newest", "async");
}
