//! Nothing is deleted or kept against its owner's word.

use serde_json::json;
use weir_test_kit::commands::run;
use weir_test_kit::paths::scratch;
use weir_test_kit::requests::{get_json, succeed};
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

fn policy(server: &Server, args: &[&str]) {
    run(&[&["policy", "--admin-url", &server.admin_url], args, &["--yes"]].concat()).ok();
}

fn exists(server: &Server, name: &str) -> bool {
    server.send("HEAD", name, &[], "").status() == 200
}

#[test]
fn commands_that_change_data_match_whole_segments() {
    let home = scratch();
    let backup = home.path().to_str().unwrap();
    let server = Server::start(Storage::Redb);
    let names = ["users/4", "users/4/chat", "users/42/chat", "load-1"];
    for name in names {
        succeed("PUT", &server.stream_url(name), &[], "1");
    }
    let existing = |root: &str| names.map(|name| exists(&server, &format!("{root}{name}")));
    server.cluster(&["backup", backup]).ok();
    server
        .stream(&["copy", &server.url, "copies", "--prefix", "users/4"])
        .ok();
    assert_eq!(existing("copies/"), [true, true, false, false]);

    let delete = |prefix| server.stream(&["delete", "--prefix", prefix, "--yes"]);
    assert!(delete("user").refused(2).contains("whole segments"));
    delete("users/4").ok();
    assert_eq!(existing(""), [false, false, true, true]);
    delete("load-").ok();
    delete("users/").ok();
    server.cluster(&["restore-streams", backup, "--prefix", "users/4"]).ok();
    assert_eq!(existing(""), [true, true, false, false]);
}

#[test]
fn policies_hold_against_a_streams_own_limits_and_lifetime() {
    let server = Server::start(Storage::Redb);
    policy(&server, &["set", "chats", "--retain-age", "1s"]);
    policy(&server, &["set", "legal", "--retain-all"]);
    let short = [("weir-retain-seconds", "1"), ("stream-ttl", "1")];
    succeed("PUT", &server.stream_url("legal/record"), &short, "1");
    // The official clients repeat the headers of the create.
    succeed("POST", &server.stream_url("legal/record"), &short[..1], "2");
    succeed("PUT", &server.stream_url("unprotected"), &short, "1");
    succeed(
        "PUT",
        &server.stream_url("chats/sized"),
        &[("weir-retain-bytes", "1000000")],
        "1",
    );
    eventually("the policy drops the chat", || server.text("chats/sized") == "[]");
    eventually("the same TTL has ended", || !exists(&server, "unprotected"));
    assert_eq!(server.text("legal/record"), "[1,2]");

    policy(&server, &["delete", "legal"]);
    eventually("its own TTL ends", || !exists(&server, "legal/record"));
}

#[test]
fn erasure_leaves_and_names_only_what_a_fork_has_inherited() {
    let server = Server::start(Storage::Redb);
    succeed("PUT", &server.stream_url("diary"), &[], "1");
    succeed(
        "PUT",
        &server.stream_url("fork"),
        &[("stream-forked-from", "/v1/stream/diary")],
        "",
    );
    succeed("POST", &server.stream_url("diary"), &[], r#""a later secret""#);
    succeed("DELETE", &server.stream_url("diary"), &[], "");
    let kept = &server.cluster(&["erase", "--wait", "--json"]).json()["kept_for_forks"];
    assert_eq!([&kept[0]["name"], &kept[0]["bytes"]], [&json!("diary"), &json!(2)]);
    assert_eq!(server.text("fork"), "[1]");
}

#[test]
fn subscription_counts_streams_that_are_gone_unacknowledged() {
    let server = Server::start(Storage::Memory);
    succeed("PUT", &server.stream_url("wakes"), &[], "");
    let url = server.stream_url("__ds/subscriptions/s");
    let config = json!({"type": "pull-wake", "pattern": "in/*", "wake_stream": "wakes"});
    succeed("PUT", &url, &[], &config.to_string());
    for (name, body) in [("in/empty", ""), ("in/unread", "1")] {
        succeed("PUT", &server.stream_url(name), &[("stream-ttl", "1")], body);
    }
    eventually("both are gone", || {
        let shown = get_json(&url, &[]);
        shown["missed_streams"].is_number() && shown["linked_streams"] == 0
    });
    assert_eq!(get_json(&url, &[])["missed_streams"], 1);
    let shown = run(&["subscription", "--url", &server.url, "show", "s"]).ok();
    assert!(
        shown.contains("1 stream lost messages before they were acknowledged"),
        "{shown}"
    );
}
