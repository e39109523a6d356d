//! The queries behind the console: folders, forks, a stream's subscriptions, and paging backwards.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use weir_test_kit::commands::{Done, weir};
use weir_test_kit::dev_cluster::{DevPorts, dev_node_pid, dev_nodes};
use weir_test_kit::ports::own_address;
use weir_test_kit::process::{Signal, kill};
use weir_test_kit::requests::{get_json, header, send, succeed};
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

use crate::logins::{OPERATOR, token_file};

/// The names and prefixes of all pages, which must not depend on the page size.
fn listed(url: &str, query: &str, headers: &[(&str, &str)]) -> Vec<String> {
    let [small, large] = [1, 100].map(|limit| {
        let mut all: Vec<String> = Vec::new();
        loop {
            let after = all.last().cloned().unwrap_or_default();
            let page = get_json(
                &format!("{url}/v1/streams?{query}&limit={limit}&after={after}"),
                headers,
            );
            let names = page["streams"].as_array().unwrap().iter().map(|stream| &stream["name"]);
            let names: Vec<_> = names.chain(page["prefixes"].as_array().into_iter().flatten()).collect();
            assert!((1..=limit).contains(&names.len()) && all.len() < 100, "{query}: {page}");
            all.extend(names.iter().map(|name| name.as_str().unwrap().to_owned()));
            all.sort();
            if page["more"] == false {
                break all;
            }
        }
    });
    assert_eq!(small, large, "{query}");
    small
}

#[test]
fn list_spans_remote_groups_and_respects_grants() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let file = token_file(home.path());
    let args = [
        "--groups=3",
        "--replication-factor=1",
        "--auth=on",
        "--auth-token-file",
        file.to_str().unwrap(),
    ];
    let _nodes = dev_nodes(&ports, &home.path().join("data"), &args);
    let bearer = format!("Bearer {OPERATOR}");
    let operator = [("authorization", bearer.as_str())];
    let stream = |name| format!("{}/v1/stream/{name}", ports.client(1));
    for name in [
        "a",
        "a.b",
        "a/1",
        "a/2/x",
        "a/\u{10ffff}\u{10ffff}",
        "a0",
        "gone/1",
        "é/1",
    ] {
        succeed("PUT", &stream(name), &operator, "[1]");
    }
    for name in ["f/1", "f/2", "f/3", "f/4", "f/5", "f/6"] {
        succeed("PUT", &stream(name), &[operator[0], ("stream-forked-from", "a/1")], "");
    }
    for (method, name) in [
        ("DELETE", "gone/1"),
        ("DELETE", "f/6"),
        ("DELETE", "f/2"),
        ("PUT", "f/2"),
    ] {
        succeed(method, &stream(name), &operator, "");
    }
    for (id, pattern) in [("__ds/subscriptions/s", "f/*"), ("__ds/subscriptions/t", "a/*")] {
        let config = json!({"type": "pull-wake", "pattern": pattern, "wake_stream": "a0"});
        succeed("PUT", &stream(id), &operator, &config.to_string());
    }
    for url in [1, 2].map(|node| ports.client(node)) {
        assert_eq!(
            listed(&url, "delimiter=/", &operator),
            ["a", "a.b", "a/", "a0", "f/", "é/"]
        );
        assert_eq!(
            listed(&url, "delimiter=/&prefix=a/", &operator),
            ["a/1", "a/2/", "a/\u{10ffff}\u{10ffff}"]
        );
        assert_eq!(listed(&url, "forked_from=a/1", &operator), ["f/1", "f/3", "f/4", "f/5"]);
        let page = get_json(&format!("{url}/v1/subscriptions?stream=f/1&limit=1"), &operator);
        assert_eq!(
            json!([page["subscriptions"][0]["id"], page["more"]]),
            json!(["s", false])
        );
    }

    let mut create = weir(&["token", "create", "some", "--admin-url", &ports.admin(1)]);
    create
        .args(["--allow=read:a/1", "--allow=read:a/2", "--allow=read:f/3"])
        .env("WEIR_TOKEN", OPERATOR);
    let bearer = format!("Bearer {}", Done::of(create.output().unwrap()).ok().trim());
    let (url, some) = (ports.admin(1), [("authorization", bearer.as_str())]);
    let status = |query| send("GET", &format!("{url}/v1/streams?{query}"), &some, "").status();
    eventually("the node knows the token", || status("") == 200);
    assert_eq!(listed(&url, "delimiter=/", &some), ["a/", "f/"]);
    assert_eq!(listed(&url, "forked_from=a/1", &some), ["f/3"]);
    let refused = [
        "forked_from=a",
        "forked_from=a//",
        "delimiter=-",
        "delimiter=/&forked_from=a/1",
    ];
    assert_eq!(refused.map(status), [403, 400, 400, 400]);
}

#[test]
fn subscription_shows_lag_and_retry_without_quorum() {
    let (home, ports) = (tempfile::tempdir().unwrap(), DevPorts::choose());
    let _nodes = dev_nodes(&ports, home.path(), &[]);
    let url = |path| format!("{}/v1/{path}", ports.admin(1));
    let config = json!({"type": "webhook", "pattern": "a/*", "webhook": {"url": format!("http://{}", own_address())}});
    succeed("PUT", &url("stream/__ds/subscriptions/s"), &[], &config.to_string());
    for (path, body) in [("stream/a/1", ""), ("stream/a/2", "x"), ("stream/a/3", "xxx")] {
        succeed("PUT", &url(path), &[("content-type", "text/plain")], body);
    }
    let mut found = Value::Null;
    eventually("a delivery has failed", || {
        found = get_json(&url("stream/__ds/subscriptions/s?max_streams=1"), &[]);
        found["delivery"]["next_attempt_at"].is_string() && found["pending_bytes"] == 4 && found["linked_streams"] == 3
    });
    assert_eq!([&found["pending_streams"], &found["more_streams"]], [2, 2]);
    assert_eq!(found["streams"][0]["path"], "a/3");
    let time = |text: &Value| humantime::parse_rfc3339(text.as_str().unwrap()).unwrap();
    let expected = time(&found["created_at"])..SystemTime::now() + Duration::from_secs(120);
    assert!(
        expected.contains(&time(&found["delivery"]["next_attempt_at"])),
        "{found}"
    );

    assert_eq!(listed(&ports.admin(1), "delimiter=/", &[]), ["a/"]);
    for node in [2, 3] {
        kill(Signal::KILL, dev_node_pid(home.path(), node));
    }
    assert_eq!(listed(&ports.admin(1), "delimiter=/&consistency=eventual", &[]), ["a/"]);
    let page = get_json(&url("subscriptions?consistency=eventual"), &[]);
    assert_eq!(page["subscriptions"][0]["linked_streams"], 3);
}

#[test]
fn read_pages_backwards_and_within_max_bytes() {
    let server = Server::start(Storage::Memory);
    let append = |method, body| header(&server.send(method, "s", &[], body), "stream-next-offset");
    let (two, four, tail) = (append("PUT", "[1,2]"), append("POST", "[3,4]"), append("POST", "[5]"));
    let check = |query: &str, body: &str, is_up_to_date: bool| {
        let response = server.send("GET", &format!("s?{query}"), &[], "");
        assert_eq!(
            response.headers().contains_key("stream-up-to-date"),
            is_up_to_date,
            "{query}"
        );
        assert_eq!(response.text().unwrap(), body, "{query}");
    };
    check(&format!("tail=3&before={four}"), "[2,3,4]", false);
    check(&format!("tail=99&before={two}"), "[1,2]", false);
    check(&format!("tail=1&before={tail}"), "[5]", true);
    check(&format!("tail=3&before={four}&max_bytes=4"), "[3,4]", false);
    check("max_bytes=1", "[1]", false);
    check("max_bytes=5", "[1,2]", false);
    check("max_bytes=10", "[1,2,3,4,5]", true);
    std::thread::scope(|scope| {
        scope.spawn(|| check(&format!("offset={tail}&live=long-poll&max_bytes=2"), "[6]", false));
        eventually("the poll waits", || {
            server.admin("/metrics").1.contains("{mode=\"long-poll\"} 1")
        });
        append("POST", "[6,7]");
    });
    assert_eq!(
        server.send("POST", "s", &[("weir-trim-before", &four)], "").status(),
        204
    );
    check(&format!("tail=2&before={four}"), "[]", false);
    for (query, status) in [
        (&*format!("tail=1&before={two}"), 410),
        (&format!("offset=-1&tail=1&before={tail}&live=sse"), 400),
        (&format!("tail=1&before={}_0000000000000099", &tail[..16]), 400),
        ("tail=1&before=x", 400),
        ("max_bytes=0", 400),
    ] {
        assert_eq!(
            server.send("GET", &format!("s?{query}"), &[], "").status(),
            status,
            "{query}"
        );
    }
}
