//! What users and tenants see with their own tokens, and the audit log.

use std::time::Duration;

use serde_json::Value;
use weir_test_kit::process::Signal;
use weir_test_kit::server::Server;
use weir_test_kit::wait::eventually;

use crate::logins::{OPERATOR, client, create, token_file, with_token};

#[test]
fn tenants_are_isolated_and_admin_changes_are_audited() {
    let home = tempfile::tempdir().unwrap();
    let file = token_file(home.path());
    let flags = ["--auth", "on", "--auth-token-file", file.to_str().unwrap()];
    let more = ["--stream-roots", "users/*", "--log-filter", "error"];
    let mut server = Server::start_in(&home.path().join("data"), &[&flags[..], &more].concat());
    let (url, admin) = (server.url.clone(), server.admin_url.clone());
    let ann = create(&admin, "ann", "all:users/ann");
    let on_admin = |token: &str, args: &[&str]| with_token(token, &[args, &["--admin-url", &admin]].concat());
    let on_client = |token: &str, args: &[&str]| with_token(token, &[args, &["--url", &url]].concat());
    on_admin(OPERATOR, &["policy", "set", "users/*", "--max-streams", "7"]).ok();
    let own = on_admin(
        OPERATOR,
        &["policy", "set", "users/ann", "--max-bytes", "1MB", "--dry-run"],
    );
    assert!(own.ok().contains("This ends --max-streams"));
    let refused = on_admin(OPERATOR, &["policy", "set", "users/*/chats", "--max-streams", "7"]);
    assert!(refused.err.contains("only as the last segment"), "{}", refused.err);
    assert!(refused.err.contains("matches whole segments"), "{}", refused.err);

    let subscription = |args: &[&str]| on_client(&ann, &[&["subscription"], args].concat());
    subscription(&[
        "create",
        "users/ann//s",
        "--pattern",
        "chats/*",
        "--wake-stream",
        "wakes",
    ])
    .ok();
    let no_root = [
        "subscription",
        "create",
        "users//s",
        "--pattern",
        "*",
        "--wake-stream",
        "wakes",
    ];
    assert!(on_client(OPERATOR, &no_root).err.contains("stream_roots"));
    for name in ["users/ann/wakes", "users/ann/chats/1", "users/bob/chats/1"] {
        on_client(
            OPERATOR,
            &["stream", "create", name, "--content-type", "application/json"],
        )
        .ok();
    }
    // A stream that a node without the root could create. Deleting it must not delete the subscription at the same path.
    let namesake = "users/ann/__ds/subscriptions/s";
    on_client(&ann, &["stream", "create", namesake]).ok();
    on_client(&ann, &["stream", "delete", namesake]).ok();
    on_client(&ann, &["stream", "append", "users/ann/chats/1", "1"]).ok();
    eventually("the wake is claimed", || {
        subscription(&["claim", "users/ann//s", "--ack"])
            .out
            .contains("\nchats/1 ")
    });

    let get = |path: &str| client().get(format!("{url}{path}")).bearer_auth(&ann).send().unwrap();
    let page: Value = serde_json::from_reader(get("/v1/streams?order=updated")).unwrap();
    let mut names = Vec::from_iter(
        page["streams"]
            .as_array()
            .unwrap()
            .iter()
            .map(|stream| stream["name"].as_str()),
    );
    names.sort_unstable();
    assert_eq!(names, [Some("users/ann/chats/1"), Some("users/ann/wakes")]);
    let usage = |query: &str| get(&format!("/v1/usage?{query}")).status();
    let queries = [
        "prefix=users/ann",
        "prefix=users/bob",
        "prefix=users",
        "prefix=users/ann&limit=0",
    ];
    assert_eq!(queries.map(usage), [200, 403, 403, 400]);
    for token in [&*ann, OPERATOR] {
        eventually("the node has read the quota, as it does once a second", || {
            let text = on_admin(token, &["usage", "users/ann"]).ok();
            text.contains("in 2 streams\nquota: 7 streams\n")
        });
    }

    for (body, status) in [
        (r#"{"id": 7, "dry_run": true}"#, 400),
        (r#"{"id": 7}"#, 202),
        (r#"{"id": 7}"#, 202),
        ("[8]", 400),
    ] {
        let request = client().post(format!("{admin}/v1/cluster/erase")).bearer_auth(OPERATOR);
        let response = request.header("content-type", "application/json").body(body).send();
        assert_eq!(response.unwrap().status(), status);
    }

    let preview = client().post(format!("{admin}/v1/policies/delete?dry_run=true"));
    assert_eq!(preview.bearer_auth(OPERATOR).send().unwrap().status(), 400);

    let backup = client().get(format!("{admin}/v1/cluster/groups/1/backup"));
    // A route without dry runs is audited whatever its body says.
    let backup = backup.body(r#"{"dry_run": true}"#);
    assert!(!backup.bearer_auth(OPERATOR).send().unwrap().bytes().unwrap().is_empty());

    server.signal(Signal::TERM);
    let log = server.wait(Duration::from_secs(60)).1;
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains("administrative request")));
    let has = |parts: &[&str]| lines.iter().any(|line| parts.iter().all(|part| line.contains(part)));
    assert!(has(&["operator", "/v1/tokens", "all:users/ann", "200"]), "{log}");
    assert!(has(&["operator", "/v1/policies", "users/*", "200"]), "{log}");
    assert!(has(&["/v1/cluster/erase", "7", "202"]), "{log}");
    assert!(has(&["GET", "/v1/cluster/groups/1/backup", "200"]), "{log}");
    assert!(has(&["/v1/cluster/erase", "dry_run", "400"]), "{log}");
    assert!(has(&["/v1/policies/delete", "400"]), "{log}");
    assert!(lines.len() == 7 && !has(&["hash"]) && !log.contains(&ann), "{log}");
}
