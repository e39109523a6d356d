//! `weir stream trim`, `weir policy` and `weir usage`.

use crate::support::{Done, Server, eventually, on_terminal, run};

fn admin(server: &Server, args: &str) -> Done {
    let args: Vec<&str> = args.split(' ').chain(["--admin-url", &server.admin]).collect();
    run(&args)
}

#[test]
fn readers_begin_where_a_stream_was_trimmed() {
    let server = Server::start();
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
fn a_policy_drops_messages_only_with_consent() {
    let server = Server::start();
    server.send("PUT", "chat/legal/1", &[], "[1,2,3,4,5]");
    let preview = admin(&server, "policy set chat --retain-bytes 2 --dry-run").ok();
    assert!(preview.contains("drops 8 B from 1 stream"), "{preview}");
    admin(&server, "policy set chat --retain-bytes 2").refused(2);
    admin(&server, "policy set chat").refused(2);
    assert_eq!(admin(&server, "policy list --json").ok(), "{\"policies\":[]}\n");

    admin(&server, "policy set chat/legal --retain-all").ok();
    admin(&server, "policy set chat --retain-bytes 2 --retain-age 90d").ok();
    let list = admin(&server, "policy list").ok();
    assert!(list.contains("2 B, 90d") && list.contains("chat/legal  all"), "{list}");
    let delete = format!("policy delete chat/legal --admin-url {}", server.admin);
    assert_eq!(on_terminal("n", &delete).code, 1);
    assert_eq!(server.text("chat/legal/1"), "[1,2,3,4,5]");
    admin(&server, "policy delete chat/legal --yes").ok();
    eventually("the shorter prefix applies", || server.text("chat/legal/1") == "[5]");
    admin(&server, "policy delete chat/legal").refused(4);
}

#[test]
fn usage_and_a_reached_quota_are_shown() {
    let server = Server::start();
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
    eventually("appends are refused", || {
        let append = server.stream(&["append", "t/c/1", "x"]);
        append.code == 6 && append.err.contains("weir policy list")
    });
    assert!(admin(&server, "policy list").ok().contains(" of 7 B"));
}
