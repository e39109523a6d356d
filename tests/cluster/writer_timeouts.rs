//! Streams that close themselves when their writer is gone.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use reqwest::blocking::Response;
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::paths::scratch;
use weir_test_kit::process::program;
use weir_test_kit::program::run;
use weir_test_kit::wait::eventually;

use super::operator::{append, assert_holds, client, command, stream};

fn send(method: &str, url: &str, headers: &[(&str, &str)], body: &'static str) -> Response {
    let mut request = client().request(method.parse().unwrap(), url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.header("content-type", "text/plain").body(body).send().unwrap()
}

fn create(url: &str, seconds: &str) {
    assert_eq!(send("PUT", url, &[("weir-writer-timeout", seconds)], "a").status(), 201);
}

/// Creates a stream that closes a second after its first write, and waits for that longer than any test runs.
fn create_waiting(url: &str, more: &[(&str, &str)]) {
    let timeouts = [("weir-writer-timeout", "1"), ("weir-start-timeout", "3600")];
    assert_eq!(send("PUT", url, &[&timeouts[..], more].concat(), "").status(), 201);
}

fn keep_alive(url: &str) -> u16 {
    send("POST", url, &[("weir-keep-alive", "true")], "").status().as_u16()
}

fn is_abandoned(url: &str) -> bool {
    let head = send("HEAD", url, &[], "");
    let is_abandoned = head.headers().contains_key("weir-abandoned");
    assert!(!is_abandoned || head.headers().contains_key("stream-closed"));
    is_abandoned
}

/// With one replica per group, two of the three nodes read each stream remotely.
#[test]
fn readers_of_every_kind_can_tell_the_end() {
    let cluster = Cluster::start(&["--replication-factor", "1", "--long-poll-timeout", "50s"]);
    let began = Instant::now();
    let url = |node, query: &str| format!("{}?{query}", stream(&cluster, node, "gone"));
    create(&url(0, ""), "8");
    thread::scope(|scope| {
        for node in 0..NODES {
            scope.spawn(move || {
                let events = send("GET", &url(node, "offset=-1&live=sse"), &[], "").text().unwrap();
                assert!(events.contains(r#""streamClosed":true,"abandoned":true"#), "{events}");
                assert!(began.elapsed() >= Duration::from_secs(8));
            });
            scope.spawn(move || {
                let response = send("GET", &url(node, "offset=now&live=long-poll"), &[], "");
                assert_eq!(response.headers()["weir-abandoned"], "true");
                assert_eq!(response.headers()["stream-closed"], "true");
            });
        }
    });
    for node in 0..NODES {
        let read = send("GET", &url(node, "offset=-1"), &[], "");
        assert_eq!(read.headers()["weir-abandoned"], "true");
        let events = send("GET", &url(node, "offset=-1&live=sse"), &[], "").text().unwrap();
        assert_eq!(events.matches("streamClosed").count(), 1, "{events}");
        assert!(events.contains(r#""abandoned":true"#), "{events}");
        assert_eq!(keep_alive(&url(node, "")), 409);
        assert_eq!(
            send("POST", &url(node, ""), &[], "late").headers()["weir-abandoned"],
            "true"
        );
    }

    let url = stream(&cluster, 0, "regular");
    create(&url, "3600");
    let timeout = ("weir-writer-timeout", "5");
    let keeps = ("weir-keep-alive", "true");
    let other = stream(&cluster, 0, "other");
    for (method, url, headers, body, status) in [
        ("PUT", &other, &[("weir-writer-timeout", "0")][..], "", 400),
        ("PUT", &other, &[("weir-writer-timeout", "5s")], "", 400),
        ("PUT", &other, &[keeps], "", 400),
        ("POST", &other, &[keeps], "", 404),
        ("PUT", &url, &[timeout], "", 409),
        ("POST", &url, &[timeout], "b", 400),
        ("POST", &url, &[keeps], "b", 400),
        ("POST", &url, &[keeps, ("stream-closed", "true")], "", 400),
        ("POST", &url, &[keeps, ("weir-trim-before", "now")], "", 400),
        ("POST", &url, &[("weir-keep-alive", "yes")], "", 400),
        ("POST", &url, &[keeps, ("weir-writer-timeout", "3600")], "", 204),
    ] {
        assert_eq!(
            send(method, url, headers, body).status(),
            status,
            "{method} {headers:?}"
        );
    }
    assert_holds(&url, "a");
    let live = send("GET", &format!("{url}?offset=-1&live=sse"), &[], "");
    assert_eq!(live.headers()["weir-content-type"], "text/plain");
    assert_eq!(send("POST", &url, &[("stream-closed", "true")], "b").status(), 204);
    let events = live.text().unwrap();
    assert!(
        events.contains("streamClosed") && !events.contains("abandoned"),
        "{events}"
    );
}

#[test]
fn timeouts_hold_through_forks_splits_outages_and_restores() {
    let mut cluster = Cluster::start(&["--groups", "1"]);
    let names = Vec::from_iter((0..6).map(|number| format!("kept/{number}")));
    let urls = Vec::from_iter(names.iter().map(|name| stream(&cluster, 0, name)));
    urls.iter().for_each(|url| create(url, "10"));
    let waiting = Vec::from_iter((0..12).map(|number| stream(&cluster, 2, &format!("waiting/{number}"))));
    let (before_split, after_split) = waiting.split_at(6);
    let keep_all = || {
        urls.iter()
            .for_each(|url| eventually("a keep-alive", || keep_alive(url) == 204))
    };
    for url in before_split {
        keep_all();
        create_waiting(url, &[]);
    }
    thread::scope(|scope| {
        let split = scope.spawn(|| command(&cluster, 0, &["split", "--to", "3", "--wait"]).unwrap());
        while !split.is_finished() {
            keep_all();
            thread::sleep(Duration::from_secs(1));
        }
    });
    let forks = Vec::from_iter((0..6).map(|number| stream(&cluster, 1, &format!("fork/{number}"))));
    for fork in &forks {
        keep_all();
        let headers = [
            ("stream-forked-from", "/v1/stream/kept/0"),
            ("weir-writer-timeout", "1"),
        ];
        assert_eq!(send("PUT", fork, &headers, "").status(), 201);
    }
    for fork in after_split {
        keep_all();
        create_waiting(fork, &[("stream-forked-from", "/v1/stream/kept/0")]);
    }
    keep_all();

    // The remaining node's clock runs on, for longer than the timeout.
    [1, 2].into_iter().for_each(|node| cluster.pause(node));
    thread::sleep(Duration::from_secs(14));
    [1, 2].into_iter().for_each(|node| cluster.resume(node));
    eventually("the node has its majority back", || {
        keep_all();
        send("GET", &format!("{}/readyz", cluster.admin_urls()[0]), &[], "").status() == 200
    });
    urls.iter().for_each(|url| append(url, "b"));
    let backup = scratch();
    let backup = backup.path().join("backup");
    command(&cluster, 0, &["backup", backup.to_str().unwrap()]).unwrap();

    cluster.stop_all();
    (0..NODES).for_each(|node| fs::remove_dir_all(cluster.data_dir(node)).unwrap());
    let mut restore = program();
    restore.args(["cluster", "restore"]).arg(&backup);
    run(restore.arg("--data-dir").arg(cluster.data_dir(0)));
    // In this order, the nodes get their former numbers.
    (0..NODES).for_each(|node| assert_eq!(cluster.start_with(node, &[]), None));
    for url in urls.iter().chain(&forks) {
        eventually("the stream closes", || is_abandoned(url));
    }
    assert_holds(&urls[0], "ab");
    assert_holds(&forks[0], "a");
    for url in &waiting {
        assert_eq!(keep_alive(url), 204, "{url}");
    }
    for url in &waiting {
        eventually("the stream closes after its first keep-alive", || is_abandoned(url));
    }
    cluster.wait_until_settled();
    cluster.assert_replicas_equal();
}
