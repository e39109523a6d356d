//! The official clients and a browser with tokens and links.

use weir_test_kit::packages;
use weir_test_kit::packages::chromium;
use weir_test_kit::paths::scratch;
use weir_test_kit::process::{command, program};
use weir_test_kit::program::Program;
use weir_test_kit::server::{Server, Storage};

use super::converse;

const OPERATOR: &str = "the operator's token of this test";

/// Runs `weir token`, and returns what it prints.
fn token(weir: &Server, login: &str, args: &[&str]) -> String {
    let mut command = program();
    command.args(["token", "--admin-url", &weir.admin_url]).args(args);
    let output = command.env("WEIR_TOKEN", login).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[test]
fn clients_and_browser_log_in() {
    let directory = scratch();
    let file = directory.path().join("token");
    std::fs::write(&file, OPERATOR).unwrap();
    let flags = ["--auth", "on", "--auth-token-file", file.to_str().unwrap()];
    let mut weir = Server::start_with(Storage::Redb, &flags);
    let all = token(&weir, OPERATOR, &["create", "app", "--allow", "all:app"]);
    let link = token(&weir, &all, &["link", &weir.stream_url("app/events"), "--for", "1m"]);

    let directory = packages::npm("official_clients");
    let mut node = command("node");
    node.arg("logins.mjs").args([&weir.url, &all, &link]).arg(chromium());
    let steps = [
        "npm client with a token",
        "npm client without a right",
        "a page with a token",
        "an event source with a link",
    ];
    let client = Program::start("logins.mjs", node.current_dir(&directory));
    converse(client, &mut weir, &steps);

    let (directory, python) = packages::python("official_clients");
    let mut command = command(python);
    command.args(["-u", "logins.py", &weir.url, &all]);
    let client = Program::start("logins.py", command.current_dir(&directory));
    converse(
        client,
        &mut weir,
        &["pypi client with a token", "pypi client without a right"],
    );
    let log = weir.log();
    // After the token's name and the expiry. A signature may itself contain underscores.
    let signature = link.splitn(3, '_').nth(2).unwrap();
    assert_eq!(signature.len(), 43, "{link}");
    for secret in [OPERATOR, &all, signature] {
        assert!(!log.contains(secret), "{log}");
    }
}
