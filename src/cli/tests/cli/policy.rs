//! `weir stream trim`, `weir policy` and `weir usage`.

use weir_test_kit::commands::{Done, on_terminal, run};
use weir_test_kit::printed::Printed;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

fn admin(server: &Server, args: &str) -> Done {
    let args: Vec<&str> = args.split(' ').chain(["--admin-url", &server.admin_url]).collect();
    run(&args)
}

#[test]
fn read_starts_at_trim_offset() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "log", "--retain-age", "30"]).refused(2);
    let create = [
        "create",
        "log",
        "--data",
        "one\n",
        "--retain-age",
        "1d",
        "--retain-bytes",
        "1MB",
        "--json",
    ];
    let created = server.stream(&create).json();
    let offset = created["next_offset"].as_str().unwrap();
    server.stream(&["append", "log", "two\n"]).ok();
    server.stream(&["trim", "log", "--before", "4B"]).refused(6);
    assert_eq!(
        server.stream(&["trim", "log", "--before", offset]).ok(),
        format!("log: begins at {offset}\n")
    );
    let info = server.stream(&["info", "log", "--json"]).json();
    assert_eq!(info["earliest_offset"], offset);
    assert!(
        info["retain_bytes"] == 1_000_000 && info["retain_seconds"] == 86_400,
        "{info}"
    );
    assert_eq!(server.stream(&["read", "log"]).ok(), "two\n");
    let text = server.stream(&["info", "log"]).ok();
    assert!(text.contains("\nmessages         2 incl. trimmed\n"), "{text}");
    let early = server
        .stream(&["read", "log", "--offset", &offset.replace('4', "0")])
        .refused(4);
    assert!(early.contains("-1"), "{early}");

    // `tail` reads back from the end, which must stop at the trim.
    server
        .stream_with("old\n".repeat(100_000).as_bytes(), &["append", "log"])
        .ok();
    server.stream(&["trim", "log", "--before", "now"]).ok();
    server.stream(&["append", "log", "new\n"]).ok();
    assert_eq!(server.stream(&["tail", "log"]).ok(), "new\n");
}

#[test]
fn trim_keeps_binary_message_intact() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "binary", "--data", "first"]).ok();
    for message in ["second", "third"] {
        server.stream(&["append", "binary", message]).ok();
    }
    for (before, left) in [
        ("4", "firstsecondthird"),
        ("6", "secondthird"),
        ("11", "third"),
        ("15", "third"),
    ] {
        let done = server.stream(&["trim", "binary", "--before", before]);
        assert_eq!(done.err.contains("stays whole"), before != "11", "{}", done.err);
        done.ok();
        assert_eq!(server.text("binary"), left);
    }
    let metrics = server.admin("/metrics").1;
    assert!(metrics.contains(r#"{operation="trim",status="204"} 4"#), "{metrics}");
}

#[test]
fn dropping_messages_requires_confirmation() {
    let server = Server::start(Storage::Memory);
    server.send("PUT", "chat/legal/1", &[], "[1,2,3,4,5]");
    let preview = admin(&server, "policy set chat --retain-bytes 2 --dry-run").ok();
    assert!(preview.contains("drops up to 8 B from 1 stream"), "{preview}");
    admin(&server, "policy set chat --retain-bytes 2").refused(2);
    admin(&server, "policy set chat").refused(2);
    assert_eq!(admin(&server, "policy list --json").ok(), "{\"policies\":[]}\n");

    admin(&server, "policy set chat/legal --retain-all").ok();
    admin(&server, "policy set chat --retain-bytes 2 --retain-age 90d").ok();
    let list = admin(&server, "policy list").ok();
    assert!(list.contains("2 B, 90d") && list.contains("chat/legal  all"), "{list}");
    let delete = format!("policy delete chat/legal --admin-url {}", server.admin_url);
    assert_eq!(on_terminal("n", &delete).code, 1);
    assert_eq!(server.text("chat/legal/1"), "[1,2,3,4,5]");
    admin(&server, "policy delete chat/legal// --yes").refused(6);
    admin(&server, "policy delete //chat/legal --yes").refused(6);
    admin(&server, "policy delete chat/legal --yes").ok();
    eventually("the shorter prefix applies", || server.text("chat/legal/1") == "[5]");
    admin(&server, "policy delete chat/legal").refused(4);

    // A stream that is empty already has no bytes to show in the preview.
    server.stream(&["trim", "chat/legal/1", "--before", "now"]).ok();
    admin(
        &server,
        "policy set chat/legal --retain-age 9d --delete-when-empty --yes",
    )
    .ok();
    admin(&server, "policy set chat/legal --retain-age 90d --delete-when-empty").ok();
    admin(&server, "policy set chat/legal --retain-age 1d --delete-when-empty").refused(2);
}

#[test]
fn removing_protection_or_limit_requires_confirmation() {
    let server = Server::start(Storage::Memory);
    let policies = || admin(&server, "policy list --json").json();
    admin(&server, "policy set legal --retain-all").ok();
    admin(&server, "policy set logs --retain-age 1d --max-streams 1").ok();
    admin(&server, "policy set users/* --max-streams 2").ok();
    let before = policies();
    for (change, shown) in [
        (
            "set legal --max-bytes 1GB",
            "old: retain all\n  new: at most 1.0 GB\nThis ends --retain-all",
        ),
        (
            "set legal/a --retain-age 1d",
            "old: retain all (from legal)\n  new: retain 1d\nThis ends --retain-all",
        ),
        (
            "set logs --retain-age 2d",
            "old: retain 1d, at most 1 stream\n  new: retain 2d\nThis ends --max-streams",
        ),
        (
            "set users/ada --max-bytes 1GB",
            "old: at most 2 streams (from users/*)\n  new: at most 1.0 GB\nThis ends --max-streams",
        ),
        (
            "delete /v1/stream/logs/",
            "new: no policy\nThis ends --retain-age, --max-streams.",
        ),
    ] {
        let refused = admin(&server, &format!("policy {change}")).refused(2);
        assert!(refused.contains(shown) && refused.contains("--yes"), "{refused}");
        assert!(
            admin(&server, &format!("policy {change} --dry-run"))
                .ok()
                .contains(shown)
        );
    }
    assert_eq!(policies(), before);
    admin(&server, "policy set legal --retain-all --max-bytes 1GB").ok();
    admin(&server, "policy set legal/a --max-bytes 1GB").ok();
    let command = format!("policy set logs --retain-age 2d --admin-url {}", server.admin_url);
    on_terminal("y", &command).ok();
    let done = admin(&server, "policy set legal --max-bytes 1GB --yes --json").json();
    assert!(
        done["previous"]["retain_all"] == true && done["removes"][0] == "--retain-all",
        "{done}"
    );
}

#[test]
fn mistyped_prefix_is_refused() {
    let server = Server::start(Storage::Memory);
    server.send("PUT", "chat/1", &[], "1");
    let url = format!("{}/v1/stream/chat", server.url);
    for (prefix, advice) in [
        ("users/{sub}", "'users/'"),
        ("chat/*/1", "'chat/'"),
        ("v1/stream/chat", "'chat'"),
        (&url, "'chat'"),
    ] {
        for command in ["policy set --retain-all", "usage"] {
            let refused = admin(&server, &format!("{command} {prefix}")).refused(6);
            assert!(refused.contains(advice), "{refused}");
        }
    }
    admin(&server, "policy set /v1/stream/ --retain-all").refused(6);
    assert_eq!(
        admin(&server, "policy set /v1/stream/chat --retain-all").ok(),
        "chat: policy set\n"
    );
    assert_eq!(admin(&server, "usage /v1/stream/chat --json").json()["streams"], 1);

    // An earlier release stored the path itself as the prefix. Such a policy is deleted first.
    admin(&server, "policy set /v1/stream/v1/stream/chat --retain-all").ok();
    assert_eq!(
        admin(&server, "policy delete /v1/stream/chat --yes").ok(),
        "v1/stream/chat: policy deleted\n"
    );
    server.send("PUT", "users/{sub}/1", &[], "1");
    admin(&server, "policy set users/{sub} --retain-all").ok();
}

#[test]
fn post_cannot_change_retention() {
    let server = Server::start(Storage::Memory);
    server.send("PUT", "a", &[("weir-retain-bytes", "100")], "");
    let post = |headers: &[(&str, &str)], body| server.send("POST", "a", headers, body).status();
    // Clients send the headers of a stream's handle with every request.
    assert_eq!(post(&[("weir-retain-bytes", "100")], "1"), 204);
    assert_eq!(post(&[("weir-retain-bytes", "5")], "2"), 400);
    assert_eq!(post(&[("weir-retain-seconds", "5")], "3"), 400);
    assert_eq!(
        post(&[("weir-retain-seconds", "5"), ("weir-trim-before", "now")], ""),
        400
    );
    assert_eq!(server.text("a"), "[1]");
}

#[test]
fn usage_and_reached_quota_are_shown() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "t/a&b/1", "--data", "12345"]).ok();
    server.stream(&["create", "t/c/1", "--data", "12"]).ok();
    let usage = admin(&server, "usage t --limit 1").ok();
    assert!(
        usage.starts_with("t: 7 B in 2 streams\n") && usage.contains("t/a&b/1") && !usage.contains("t/c"),
        "{usage}"
    );
    assert_eq!(admin(&server, "usage t/a&b --json").json()["bytes"], 5);
    let set = admin(&server, "policy set t --max-bytes 7");
    assert!(set.code == 0 && set.err.contains("already reached"), "{}", set.err);
    let mut refusal = String::new();
    eventually("appends are refused", || {
        let append = server.stream(&["append", "t/c/1", "x"]);
        refusal = append.err;
        append.code == 6
    });
    let quotas = Printed::find(&refusal, "weir policy list")
        .run(&server.admin_url)
        .unwrap();
    assert!(quotas.contains(" of 7 B"), "{quotas}");
}
