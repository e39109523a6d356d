//! `weir cluster report`.

use serde_json::Value;
use weir_test_kit::commands::{Running, cluster, weir};
use weir_test_kit::ports::{ANY, own_address};
use weir_test_kit::server::Server;

use crate::logins::{OPERATOR, create, token_file, with_token};

/// It has no stream content either.
#[test]
fn report_has_settings_and_metrics_but_no_secrets() {
    let home = tempfile::tempdir().unwrap();
    let (token, file) = (token_file(home.path()), home.path().join("report.json"));
    let flags = [
        "--auth",
        "on",
        "--auth-token-file",
        token.to_str().unwrap(),
        "--zone",
        "north",
    ];
    let server = Server::start_in(&home.path().join("data"), &flags);
    let user = create(&server.admin_url, "user", "all:chat");
    with_token(
        &user,
        &[
            "stream",
            "--url",
            &server.url,
            "create",
            "chat",
            "--content-type",
            "text/plain",
        ],
    )
    .ok();
    with_token(
        &user,
        &["stream", "--url", &server.url, "append", "chat", "confidential"],
    )
    .ok();
    let report = |token: &str| {
        with_token(
            token,
            &[
                "cluster",
                "--admin-url",
                &server.admin_url,
                "report",
                file.to_str().unwrap(),
            ],
        )
    };
    report(&user).refused(5);
    assert!(!file.exists());
    assert!(report(OPERATOR).ok().ends_with("has a report on 1 of 1 node\n"));
    let text = std::fs::read_to_string(&file).unwrap();
    for secret in [OPERATOR, &user, "confidential", "\"error\""] {
        assert!(!text.contains(secret), "{secret} in {text}");
    }
    let node = &serde_json::from_str::<Value>(&text).unwrap()["nodes"][0];
    assert_eq!(
        [&node["node"]["settings"]["zone"], &node["node"]["version"]],
        ["north", env!("CARGO_PKG_VERSION")]
    );
    assert!(node["metrics"].as_array().unwrap().contains(&"weir_ready 1".into()));
    assert_eq!(node["status"]["answered_by"], node["id"]);
    report(OPERATOR).refused(1);
    assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
}

#[test]
fn report_from_joining_node_is_marked_incomplete() {
    let (home, admin) = (tempfile::tempdir().unwrap(), own_address());
    let mut command = weir(&["serve", "--listen", ANY, "--peer-listen", ANY, "--admin-listen", &admin]);
    command
        .args(["--join", &own_address(), "--data-dir"])
        .arg(home.path().join("data"));
    let mut node = Running::start(command);
    node.until_it_says("retrying");
    let file = home.path().join("report.json");
    let done = cluster(
        &format!("http://{admin}"),
        &["report", file.to_str().unwrap(), "--json"],
    );
    assert!(done.err.contains("knows no others"), "{}", done.err);
    assert_eq!(done.json()["complete"], false);
    node.kill();
}
