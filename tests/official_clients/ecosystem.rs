//! What applications on top of the official clients rely on, beyond the protocol.

use weir_test_kit::dev_cluster::DevCluster;
use weir_test_kit::packages;
use weir_test_kit::paths::scratch;
use weir_test_kit::process::command;
use weir_test_kit::program::Program;
use weir_test_kit::server::{Server, Storage};

use super::{STEP_TIMEOUT, converse};

fn start(script: &str, arguments: &[String]) -> Program {
    let mut command = command("node");
    command.current_dir(packages::npm("official_clients")).arg(script);
    Program::start(script, command.args(arguments))
}

/// With one replica per group, two of the three nodes read each stream remotely.
#[test]
fn long_histories_are_read_on_every_node() {
    let cluster = DevCluster::start(&["--replication-factor", "1"]);
    let mut program = start("histories.mjs", &cluster.urls());
    let steps: Vec<_> = std::iter::from_fn(|| program.line(STEP_TIMEOUT)).collect();
    program.finish(STEP_TIMEOUT);
    assert_eq!(steps, ["ok one response", "ok last messages", "ok several responses"]);
}

#[test]
fn compat_serves_reference_server_applications() {
    let mut weir = Server::start_with(Storage::Redb, &["--compat", "reference"]);
    let steps = [
        "offsets in state events",
        "fork at an event",
        "attachment",
        "subscription below a prefix",
    ];
    converse(start("compat.mjs", std::slice::from_ref(&weir.url)), &mut weir, &steps);
}

#[test]
fn limits_and_logins_neither_lose_messages_nor_cause_loops() {
    let (directory, secret) = (scratch(), "the secret that signs the JWTs of this test");
    let file = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let flags = [
        ["--auth", "on"],
        ["--auth-token-file", &file("token", "the operator's token of this test")],
        ["--auth-jwt-secret-file", &file("secret", secret)],
        ["--auth-jwt-leeway", "0s"],
        ["--client-max-requests", "20"],
        ["--client-max-bytes", "100000"],
    ];
    let mut weir = Server::start_with(Storage::Memory, flags.as_flattened());
    let steps = ["limited producer", "producer without the right", "login expires"];
    converse(
        start("limits.mjs", &[weir.url.clone(), secret.to_owned()]),
        &mut weir,
        &steps,
    );
}
