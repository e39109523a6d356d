//! Trims, limits, policies and quotas, with forks, subscriptions, a killed node and a backup.

use reqwest::Method;
use reqwest::blocking::Response;
use serde_json::{Value, json};
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::scratch;
use weir_test_kit::process::program;
use weir_test_kit::wait::eventually;

use super::operator::{
    admin, append, assert_holds, client, command, create, delete, offset, position, read_from, stream,
};

pub(super) const JSON: (&str, &str) = ("content-type", "application/json");
pub(super) const TEXT: (&str, &str) = ("content-type", "text/plain");
const EARLIEST: &str = "stream-earliest-offset";

pub(super) fn send(method: Method, url: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let request = client().request(method, url).body(body.to_owned());
    headers
        .iter()
        .fold(request, |request, (name, value)| request.header(*name, *value))
        .send()
        .unwrap()
}

pub(super) fn get(url: &str, query: &str) -> Response {
    send(Method::GET, &format!("{url}?{query}"), &[], "")
}

pub(super) fn trim(url: &str, before: &str) -> Response {
    send(Method::POST, url, &[("weir-trim-before", before)], "")
}

pub(super) fn document(response: Response) -> Value {
    serde_json::from_str(&response.text().unwrap()).unwrap()
}

#[track_caller]
fn assert_earliest(response: &Response, status: u16, earliest: usize) {
    assert_eq!(response.status(), status);
    assert_eq!(position(&response.headers()[EARLIEST]), earliest);
}

#[track_caller]
pub(super) fn assert_problem(response: Response, slug: &str) {
    assert_eq!(document(response)["type"], format!("urn:weir:problem:{slug}"));
}

pub(super) fn post_policy(cluster: &Cluster, path: &str, body: &Value) -> Response {
    let url = format!("{}/v1/policies{path}", cluster.admin_urls()[0]);
    send(Method::POST, &url, &[JSON], &body.to_string())
}

#[track_caller]
pub(super) fn set_policy(cluster: &Cluster, body: &Value) {
    let response = post_policy(cluster, "", body);
    assert_eq!(response.status(), 200, "{:?}", response.text());
}

fn report(cluster: &Cluster, path: &str) -> Value {
    serde_json::from_str(&admin(cluster, 0, path).1).unwrap()
}

/// With one replica per group, most requests go to another node.
#[test]
fn trims_and_quotas_work_through_every_node() {
    let cluster = Cluster::start(&["--groups", "3", "--replication-factor", "1"]);
    reads_begin_with_what_remains(&cluster);
    forks_keep_their_prefix(&cluster);
    slow_readers_are_told(&cluster);
    subscriptions_go_on(&cluster);
    quotas_refuse_only_new_data(&cluster);
}

fn reads_begin_with_what_remains(cluster: &Cluster) {
    let url = stream(cluster, 0, "json");
    assert_problem(trim(&url, "now"), "stream-not-found");
    for limit in ["0", "-1", "1MB", "", "99999999999999999999"] {
        assert_problem(
            send(Method::PUT, &url, &[("weir-retain-bytes", limit)], ""),
            "invalid-header",
        );
    }
    assert_eq!(send(Method::PUT, &url, &[JSON], "[11,22,33]").status(), 201);
    assert_problem(trim(&url, &offset(&url, 4)), "invalid-offset");
    assert_problem(trim(&url, &offset(&url, 10)), "offset-beyond-tail");
    for (method, header, body, slug) in [
        (Method::DELETE, JSON, "", "invalid-header"),
        (Method::POST, JSON, "44", "invalid-header"),
        (Method::POST, ("stream-closed", "true"), "", "invalid-header"),
        (Method::POST, ("stream-incarnation", "1.1"), "", "incarnation-mismatch"),
        (Method::POST, ("stream-expected-offset", "-1"), "", "offset-mismatch"),
    ] {
        assert_problem(send(method, &url, &[header, ("weir-trim-before", "now")], body), slug);
    }
    assert!(!get(&url, "").headers().contains_key(EARLIEST));
    for before in [3, 1] {
        assert_earliest(&trim(&url, &offset(&url, before)), 204, 3);
    }
    send(Method::POST, &url, &[("stream-closed", "true")], "");
    for url in (0..NODES).map(|node| stream(cluster, node, "json")) {
        assert_earliest(&send(Method::HEAD, &url, &[], ""), 200, 3);
        for query in [
            "",
            "tail=3",
            "tail=99",
            "offset=-1&live=long-poll",
            "offset=-1&live=sse",
        ] {
            let response = get(&url, query);
            assert_earliest(&response, 200, 3);
            assert!(response.text().unwrap().contains("[22,33]"), "{query}");
        }
        for live in ["false", "long-poll", "sse"] {
            let response = get(&url, &format!("offset={}&live={live}", offset(&url, 0)));
            assert_earliest(&response, 410, 3);
            assert_problem(response, "offset-trimmed");
        }
    }
    assert_earliest(&trim(&url, "now"), 204, 9);
    assert_eq!(get(&url, "offset=-1&live=long-poll").headers()["stream-closed"], "true");

    // A binary stream's trims and reads look back for the beginning of their message.
    delete(&url);
    send(Method::PUT, &url, &[], "ab");
    send(
        Method::POST,
        &url,
        &[("content-type", "application/octet-stream")],
        "cdef",
    );
    assert_holds(&url, "abcdef");
    assert_earliest(&trim(&url, &offset(&url, 4)), 204, 2);
    for from in [2, 3] {
        assert_eq!(read_from(&url, &offset(&url, from)), ("cdef".to_owned(), None));
    }
}

fn forks_keep_their_prefix(cluster: &Cluster) {
    let (source, digits) = (stream(cluster, 0, "tree/source"), "0123456789");
    create(&source, digits);
    let url = |number: usize| stream(cluster, number % NODES, &format!("tree/{number}"));
    let fork = |number, at| {
        send(
            Method::PUT,
            &url(number),
            &[
                ("stream-forked-from", "tree/source"),
                ("stream-fork-offset", &offset(&source, at)),
            ],
            "+",
        )
    };
    for number in 0..8 {
        assert_eq!(fork(number, number + 2).status(), 201);
        trim(&source, &offset(&source, number + 1));
        assert_earliest(&fork(number + 1, number), 410, number + 1);
    }
    for number in 0..8 {
        assert_holds(&url(number), &format!("{}+", &digits[number..number + 2]));
        trim(&url(number), &offset(&url(number), number + 1));
        assert_holds(&url(number), &format!("{}+", number + 1));
        delete(&url(number));
    }
    eventually("the forks' ranges are freed", || {
        report(cluster, "/v1/usage?prefix=tree")["bytes"] == 2
    });
}

fn slow_readers_are_told(cluster: &Cluster) {
    let (url, megabytes) = (stream(cluster, 0, "long"), 32);
    create(&url, "");
    (0..megabytes).for_each(|_| append(&url, &"x".repeat(1 << 20)));
    // Neither takes more than the sockets' buffers hold.
    let (live, catch_up) = (get(&url, "offset=-1&live=sse"), get(&url, "offset=-1"));
    trim(&url, "now");
    let last = format!(
        "event: trimmed\ndata:{}\n\n",
        json!({"streamEarliestOffset": offset(&url, megabytes << 20)})
    );
    assert!(live.text().unwrap().ends_with(&last));
    assert!(catch_up.bytes().is_err());
}

fn subscriptions_go_on(cluster: &Cluster) {
    let (url, subscription) = (
        stream(cluster, 0, "jobs"),
        stream(cluster, 1, "__ds/subscriptions/workers"),
    );
    let wakes = stream(cluster, 0, "wakes");
    create(&url, "");
    create(&wakes, "");
    set_policy(cluster, &json!({"prefix": "wakes", "max_bytes": 0}));
    eventually("the quota is in force", || {
        send(Method::POST, &wakes, &[TEXT], ".").status() == 413
    });
    assert!(admin(cluster, 0, "/metrics").1.contains("weir_quotas_exceeded 1\n"));
    let config = json!({"type": "pull-wake", "streams": ["jobs"], "wake_stream": "wakes"});
    assert_eq!(
        send(Method::PUT, &subscription, &[JSON], &config.to_string()).status(),
        201
    );
    append(&url, "0123456789");
    eventually("the wake is announced", || {
        read_from(&wakes, "-1").0.contains("workers")
    });
    trim(&url, &offset(&url, 2));
    let claim = || {
        document(send(
            Method::POST,
            &format!("{subscription}/claim"),
            &[JSON],
            r#"{"worker":"a"}"#,
        ))
    };
    let wake = claim();
    assert_eq!(wake["streams"][0]["acked_offset"], offset(&url, 2));
    assert_eq!(wake["streams"][0]["trimmed_bytes"], 2);

    // The worker has read up to 4 when a trim overtakes it.
    trim(&url, &offset(&url, 6));
    let acks = json!([{"stream": "jobs", "offset": offset(&url, 4)}]);
    let ack = json!({"wake_id": wake["wake_id"], "generation": wake["generation"], "acks": acks, "done": true});
    let token = format!("Bearer {}", wake["token"].as_str().unwrap());
    let acked = send(
        Method::POST,
        &format!("{subscription}/ack"),
        &[JSON, ("authorization", &token)],
        &ack.to_string(),
    );
    assert_eq!(acked.status(), 200);
    assert_eq!(claim()["streams"][0]["acked_offset"], offset(&url, 6));
}

fn quotas_refuse_only_new_data(cluster: &Cluster) {
    let url = |node, number: usize| stream(cluster, node, &format!("tenants/a/{number}"));
    let produce = |node, seq| {
        send(
            Method::POST,
            &url(node, 0),
            &[
                TEXT,
                ("producer-id", "p"),
                ("producer-epoch", "0"),
                ("producer-seq", seq),
            ],
            "more",
        )
    };
    (0..6).for_each(|number| create(&url(0, number), "0123456789"));
    assert_eq!(produce(0, "0").status(), 200);
    set_policy(
        cluster,
        &json!({"prefix": "tenants/a/", "max_bytes": 64, "max_streams": 6}),
    );
    for node in 0..NODES {
        // A gap in the sequence stores nothing while the quota is not in force yet.
        eventually("the quota is in force", || produce(node, "9").status() == 413);
        assert_problem(produce(node, "1"), "quota-exceeded");
        assert_eq!(produce(node, "0").status(), 204);
        assert_problem(send(Method::PUT, &url(node, 9), &[TEXT], ""), "quota-exceeded");
        assert_eq!(send(Method::PUT, &url(node, 0), &[TEXT], "").status(), 200);
        assert_eq!(
            send(Method::POST, &url(node, 1), &[("stream-closed", "true")], "").status(),
            204
        );
    }
    create(&stream(cluster, 0, "tenants/ab/1"), "x");
    let usage = report(cluster, "/v1/usage?prefix=tenants&limit=1");
    assert_eq!((&usage["bytes"], &usage["streams"]), (&json!(65), &json!(7)));
    assert_eq!(
        usage["prefixes"],
        json!([{"prefix": "tenants/a", "bytes": 64, "streams": 6}])
    );
    assert_eq!(usage["largest"][0]["name"], "tenants/a/0");

    assert_earliest(&trim(&url(0, 0), "now"), 204, 14);
    eventually("appends go on", || produce(0, "1").status() == 200);
    assert_eq!(produce(0, "0").status(), 204);
    assert_problem(send(Method::PUT, &url(0, 9), &[], ""), "quota-exceeded");
    delete(&url(0, 1));
    eventually("creates go on", || {
        send(Method::PUT, &url(0, 9), &[], "").status() == 201
    });
}

/// They survive the loss of a node, and a restore from a backup.
#[test]
fn limits_follow_precedence_and_survive_loss_and_restore() {
    let mut cluster = Cluster::start(&["--groups", "3"]);
    let root = stream(&cluster, 0, "");
    let url = |name: &str| format!("{root}{name}");
    let all = "[11,22,33,44,55,66]";
    let put = |name, header| send(Method::PUT, &url(name), &[JSON, header], all).status();
    let becomes = |name, kept: &str| eventually(name, || read_from(&url(name), "-1").0 == kept);
    let unlimited = ("accept", "*/*");
    for name in ["logs/old", "logs/audit/1", "logs2"] {
        assert_eq!(put(name, unlimited), 201);
    }
    assert_eq!(put("logs/own", ("weir-retain-seconds", "9999")), 201);
    assert_eq!(put("logs/own", ("weir-retain-seconds", "1")), 409);
    assert_eq!(put("logs/own", unlimited), 200);
    for invalid in [
        json!({"prefix": "", "retain_bytes": 1}),
        json!({"prefix": "logs*", "retain_bytes": 1}),
        json!({"prefix": "logs", "retain_seconds": 0}),
        json!({"prefix": "logs", "retain_bytes": 1, "retain_all": true}),
        json!({"prefix": "logs"}),
    ] {
        assert_problem(post_policy(&cluster, "", &invalid), "invalid-order");
    }
    set_policy(&cluster, &json!({"prefix": "logs/audit", "retain_all": true}));
    let preview = post_policy(
        &cluster,
        "",
        &json!({"prefix": "logs", "retain_bytes": 4, "dry_run": true}),
    );
    assert_eq!(document(preview)["drops"], json!({"bytes": 28, "streams": 2}));
    for query in ["?dry_run=true", "?a=1&dryRun=All", "?dry-run", "?dry%5Frun=1"] {
        let policy = json!({"prefix": "logs", "retain_bytes": 4});
        assert_problem(post_policy(&cluster, query, &policy), "invalid-order");
    }
    for (query, policy) in [
        (
            "?dry_run=true",
            json!({"prefix": "logs", "retain_bytes": 4, "dry_run": true}),
        ),
        ("?dry_run=false", json!({"prefix": "logs/audit", "retain_all": true})),
    ] {
        assert_eq!(post_policy(&cluster, query, &policy).status(), 200);
    }
    assert_eq!(
        report(&cluster, "/v1/policies")["policies"].as_array().unwrap().len(),
        1
    );

    set_policy(&cluster, &json!({"prefix": "logs", "retain_bytes": 4}));
    assert_eq!(put("brief", ("weir-retain-seconds", "1")), 201);
    cluster.kill(1);
    becomes("logs/old", "[55,66]");
    becomes("brief", "[]");
    cluster.start_all();
    cluster.wait_until_settled();
    cluster.assert_replicas_equal();

    let home = scratch();
    let backup = home.path().join("backup");
    command(&cluster, 0, &["backup", backup.to_str().unwrap()]).unwrap();
    cluster.stop_all();
    (0..NODES).for_each(|node| std::fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    let restored = program()
        .args(["cluster", "restore"])
        .arg(&backup)
        .arg("--data-dir")
        .arg(cluster.data_dir(0))
        .output()
        .unwrap();
    assert!(restored.status.success(), "{restored:?}");
    assert_eq!(cluster.start_with(0, &[]), None);
    becomes("logs/old", "[55,66]");
    assert_eq!(put("logs/new", unlimited), 201);
    becomes("logs/new", "[55,66]");
    becomes("logs/own", "[55,66]");
    for name in ["logs/audit/1", "logs2"] {
        assert_holds(&url(name), all);
    }
    assert_eq!(
        post_policy(&cluster, "/delete", &json!({"prefix": "logs/audit"})).status(),
        200
    );
    becomes("logs/audit/1", "[55,66]");
}
