//! Tests with a real browser: its cache, a caching proxy in front of the server, and pages without a client library.

use weir_test_kit::nginx::Nginx;
use weir_test_kit::packages;
use weir_test_kit::packages::chromium;
use weir_test_kit::process::command;
use weir_test_kit::program::Program;
use weir_test_kit::server::{Server, Storage};

use super::converse;

#[test]
fn browser_reads_current_data_despite_caches() {
    let directory = packages::npm("official_clients");
    let flags = ["--sse-max-duration", "1s", "--max-read-bytes", "100"];
    let mut weir = Server::start_with(Storage::Redb, &flags);
    let proxy = Nginx::caching(&weir.url);
    let steps = [
        "fresh directly",
        "fresh through a caching proxy",
        "a name used again directly",
        "a name used again through a caching proxy",
        "a plain event source gets each message once",
    ];
    let mut command = command("node");
    command
        .arg("browser.mjs")
        .args([weir.url.clone(), proxy.url()])
        .arg(chromium());
    let program = Program::start("browser.mjs", command.current_dir(&directory));
    converse(program, &mut weir, &steps);
}

#[test]
fn ai_sdk_resumes_after_reload() {
    let directory = packages::npm("official_clients");
    let mut weir = Server::start(Storage::Redb);
    let steps = ["an answer is read while it is written", "it goes on after a reload"];
    let mut command = command("node");
    command.arg("chat.mjs").arg(&weir.url).arg(chromium());
    let program = Program::start("chat.mjs", command.current_dir(&directory));
    converse(program, &mut weir, &steps);
}
