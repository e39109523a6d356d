//! Runs the official clients, unmodified, against the real binary. Each program prints its steps line by line, and lets the
//! server restart in between. The steps are compared with a list, so that none is skipped silently.

mod browser;
mod client_certificates;
mod ecosystem;
mod failover;
mod https;
mod key_set;
mod logins;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use weir_test_kit::packages;
use weir_test_kit::process::command;
use weir_test_kit::program::Program;
use weir_test_kit::server::{Server, Storage};

/// Maximum time between two lines of a program, which may have to start a browser on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(180);

/// What the official clients do, step by step.
const NPM_STEPS: [&str; 13] = [
    "create and append",
    "json batch",
    "idempotent producer",
    "producer on a closed stream",
    "live long-poll",
    "live long-poll goes on after restarts",
    "resume long-poll",
    "live sse",
    "live sse goes on after restarts",
    "resume sse",
    "snapshot",
    "heartbeat",
    "delete",
];

const PYPI_STEPS: [&str; 11] = [
    "create and append",
    "json batch",
    "idempotent producer",
    "live long-poll",
    "resume long-poll",
    "live sse",
    "resume sse",
    "snapshot",
    "heartbeat",
    "async client",
    "delete",
];

#[test]
fn npm_client_works_across_restarts() {
    run_npm("client.mjs", &NPM_STEPS);
}

#[test]
fn npm_state_works_across_restart() {
    let steps = ["state preload", "state follows", "state goes on after a restart"];
    run_npm("state.mjs", &steps);
}

#[test]
fn npm_yjs_works_across_compactions() {
    let steps = [
        "a document is compacted",
        "somebody who opens it later reads and writes",
        "it is whole after everybody has left",
    ];
    run_npm("yjs.mjs", &steps);
}

#[test]
fn npm_workers_process_every_wake() {
    let steps = [
        "runners share the work",
        "heartbeats keep a long job",
        "another runner takes over from dead ones",
        "wakes survive crashes of the server",
        "webhooks are signed and acknowledged",
        "webhooks are sent until they are accepted",
    ];
    run_npm("agents.mjs", &steps);
}

#[test]
fn pypi_client_works_across_restarts() {
    let (directory, python) = packages::python("official_clients");
    let mut command = command(python);
    command.arg("-u").arg("client.py");
    run(command, &directory, "client.py", &PYPI_STEPS);
}

fn run_npm(script: &str, steps: &[&str]) {
    let directory = packages::npm("official_clients");
    let mut command = command("node");
    command.arg(script);
    run(command, &directory, script, steps);
}

fn run(mut command: Command, directory: &Path, name: &str, steps: &[&str]) {
    let mut weir = Server::start_with(Storage::Redb, &["--long-poll-timeout", "2s"]);
    let program = Program::start(name, command.current_dir(directory).arg(&weir.url));
    converse(program, &mut weir, steps);
}

/// Executes the program's requests until it ends, and checks that it completed all steps.
fn converse(mut program: Program, weir: &mut Server, steps: &[&str]) {
    let mut went_well = Vec::new();
    while let Some(line) = program.line(STEP_TIMEOUT) {
        match line.split_once(' ') {
            Some(("ok", step)) => went_well.push(step.to_owned()),
            Some(("restart", how)) => {
                match how {
                    "term" => weir.stop(),
                    "kill" => weir.kill(),
                    _ => panic!("it asked for '{line}'"),
                }
                weir.restart();
                program.tell("restarted");
            }
            _ => panic!("it said '{line}'"),
        }
    }
    program.finish(STEP_TIMEOUT);
    assert_eq!(went_well, steps);
}
