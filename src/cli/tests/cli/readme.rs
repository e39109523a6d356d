//! Runs the README's first commands unchanged.

use std::os::unix::fs::symlink;
use std::process::Stdio;

use weir_test_kit::announce;
use weir_test_kit::commands::Done;
use weir_test_kit::paths::binary;
use weir_test_kit::ports::ANY;
use weir_test_kit::process::{Signal, command, find};
use weir_test_kit::server::Server;
use weir_test_kit::wait::LONG;

/// The code blocks in the README up to the first stream.
fn blocks() -> Vec<&'static str> {
    let readme = include_str!("../../../../README.md");
    let (begin, _) = readme.split_once("## What it promises").unwrap();
    let blocks = begin.split("```sh\n").skip(1);
    blocks.map(|block| block.split_once("```").unwrap().0).collect()
}

#[test]
fn readme_first_commands_work() {
    let [start, curl, client] = blocks()[..] else {
        panic!("README.md has other blocks: {:?}", blocks())
    };
    if find(&["curl"]).is_none() {
        return announce("SKIPPED: the manual's commands need curl");
    }
    let home = tempfile::tempdir().unwrap();
    let built = home.path().join("target/debug");
    std::fs::create_dir_all(&built).unwrap();
    symlink(binary(), built.join("weir")).unwrap();
    // An error response must end the script.
    std::fs::write(home.path().join(".curlrc"), "fail-with-body\nsilent\nshow-error\n").unwrap();
    let shell = |script: &str| {
        let mut command = command("bash");
        command.args(["-euc", script]).current_dir(home.path());
        command.env("CURL_HOME", home.path());
        command
    };

    let start = start.lines().next().unwrap();
    let start = start.strip_prefix("cargo run --no-default-features --").unwrap();
    let mut command = shell(&format!("exec target/debug/weir {start}"));
    command.env("WEIR_SSE_MAX_DURATION", "300ms");
    for variable in ["WEIR_LISTEN", "WEIR_ADMIN_LISTEN", "WEIR_PEER_LISTEN"] {
        command.env(variable, ANY);
    }
    let mut server = Server::spawn_command(command, home.path());
    assert!(home.path().join("weir-data").is_dir());

    let curl = curl.replace("http://127.0.0.1:4437", &server.url);
    let mut command = shell(&format!("{curl}\n{client}"));
    command.env("WEIR_URL", &server.url).stdin(Stdio::null());
    let printed = Done::of(command.output().unwrap()).ok();
    let mut rest = printed.as_str();
    for expected in [
        "[{\"n\":1}]",
        "event: data\n",
        "{\"n\":1}",
        "event: control\n",
        "hello: 7 B appended",
        "{\"n\":1}\n{\"n\":2}\n",
        "16 B  2         open   application/json  hello\n",
    ] {
        rest = rest
            .split_once(expected)
            .unwrap_or_else(|| panic!("{printed}\nlacks {expected}"))
            .1;
    }
    server.signal(Signal::INT);
    assert_eq!(server.wait(LONG).0.code(), Some(0));
}
