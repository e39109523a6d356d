//! Commands with several nodes. Proxies in front of one server stand for the nodes of a cluster.

use std::io::Write as _;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use weir_test_kit::commands::{Done, Running, run, weir};
use weir_test_kit::paths::scratch;
use weir_test_kit::ports::{self, ANY};
use weir_test_kit::proxy::{Fate, Proxy};
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::LONG;

use crate::logins::{OPERATOR, token_file};
use crate::pipe::{pipe, until_stored};

/// A node that accepts connections and never responds, with its address.
fn frozen_node() -> (TcpListener, String) {
    let listener = TcpListener::bind(ANY).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

/// A node that freezes once the flag is set, and holds all later requests until the flag is dropped.
fn freezing_node(server: &Server) -> (Proxy, Arc<AtomicBool>) {
    let is_frozen = Arc::new(AtomicBool::new(false));
    let flag = Arc::downgrade(&is_frozen);
    let proxy = Proxy::start(&server.url, move |_: &str| {
        while flag.upgrade().is_some_and(|flag| flag.load(Ordering::SeqCst)) {
            thread::sleep(Duration::from_millis(50));
        }
        Fate::Passes
    });
    (proxy, is_frozen)
}

#[test]
fn reads_and_writes_pass_over_dead_frozen_and_unavailable_nodes() {
    let server = Server::start(Storage::Memory);
    let dead = format!("http://{}", ports::own_address());
    let (_listener, frozen) = frozen_node();
    let unavailable = Proxy::start(&server.url, |_: &str| Fate::Refused(503, "Down"));
    for failed in [&dead, &frozen, &unavailable.url] {
        let urls = format!("{failed},{}", server.url);
        let stream = |args: &[&str]| run(&[&["stream", "--url", &urls], args].concat());
        stream(&["create", "log", "--data", "a"]).ok();
        let read = stream(&["read", &format!("{failed}/v1/stream/log")]);
        assert!(
            read.err.ends_with(&format!("; continuing with {}\n", server.url)),
            "{}",
            read.err
        );
        assert_eq!(read.ok(), "a");
        server.stream(&["delete", "log"]).ok();
        run(&[
            "cluster",
            "nodes",
            "--admin-url",
            &format!("{failed},{}", server.admin_url),
        ])
        .ok();
    }
    let refused = run(&[
        "stream",
        "delete",
        "log",
        "--url",
        &format!("{dead},{}", unavailable.url),
    ])
    .refused(7);
    assert!(refused.contains("503"), "{refused}");
}

#[test]
fn write_with_unknown_outcome_is_not_sent_to_another_node() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "log", "--data", "a"]).ok();
    let (sender, heads) = mpsc::channel();
    let second = Proxy::start(&server.url, move |head: &str| {
        sender.send(head.to_owned()).unwrap();
        Fate::Passes
    });
    for (fate, code) in [(Fate::ResponseLost, 3), (Fate::Refused(503, "Reset"), 7)] {
        let first = Proxy::start(&server.url, move |head: &str| match head.starts_with("POST") {
            true => fate,
            false => Fate::Passes,
        });
        let urls = format!("{},{}", first.url, second.url);
        run(&["stream", "trim", "log", "--before", "now", "--url", &urls]).refused(code);
    }
    assert!(!heads.try_iter().any(|head| head.starts_with("POST")));
}

#[test]
fn pipe_and_its_follower_outlast_a_node_that_freezes() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "log", "--content-type", "text/plain"]).ok();
    let (first, is_frozen) = freezing_node(&server);
    let urls = format!("{},{}", first.url, server.url);
    let mut tail = Running::start(weir(&["stream", "tail", "-f", "log", "--url", &urls]));
    let (mut append, mut input) = pipe(&urls, &["--close"]);
    input.write_all(b"one\n").unwrap();
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "one");
    is_frozen.store(true, Ordering::SeqCst);
    input.write_all(b"two\n").unwrap();
    append.until_it_says("continuing with");
    until_stored(&server, "one\ntwo\n");
    input.write_all(b"three\n").unwrap();
    drop(input);
    assert_eq!((append.wait(), tail.wait()), (0, 0));
    assert_eq!(Vec::from_iter(tail.out().iter()), ["two", "three"]);
}

#[test]
fn idempotent_writes_continue_after_a_lost_response() {
    let server = Server::start(Storage::Memory);
    let first = Proxy::start(&server.url, |head: &str| match head.starts_with('P') {
        true => Fate::ResponseLost,
        false => Fate::Passes,
    });
    let urls = format!("{},{}", first.url, server.url);
    run(&["stream", "create", "log", "--url", &urls]).ok();
    run(&[
        "subscription",
        "tail",
        "new",
        "--pattern=none",
        "--until-idle",
        "--url",
        &urls,
    ])
    .ok();
    run(&["stream", "append", "log", "once", "--retry-for=0s", "--url", &urls]).ok();
    assert_eq!(server.stream(&["read", "log"]).ok(), "once");
}

#[test]
fn worker_outlasts_a_node_that_freezes() {
    let server = Server::start(Storage::Memory);
    server
        .stream(&["create", "log", "--content-type", "text/plain", "--data", "one\n"])
        .ok();
    let (first, is_frozen) = freezing_node(&server);
    let urls = format!("{},{}", first.url, server.url);
    let config = r#"{"type":"worker","pattern":"log","lease_ttl_ms":1000}"#;
    assert_eq!(
        server.send("PUT", "__ds/subscriptions/printer", &[], config).status(),
        201
    );
    let tail = Running::start(weir(&[
        "subscription",
        "tail",
        "printer",
        "--pattern",
        "log",
        "--url",
        &urls,
    ]));
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "one");
    is_frozen.store(true, Ordering::SeqCst);
    // The second line needs a request that is sent after the freeze. Lines may be repeated.
    for line in ["two", "three"] {
        server.stream(&["append", "log", &format!("{line}\n")]).ok();
        while tail.out().recv_timeout(LONG).unwrap() != line {}
    }
}

#[test]
fn token_goes_to_every_listed_node_and_to_no_other() {
    let home = scratch();
    let file = token_file(home.path());
    let server = Server::start_with(Storage::Memory, &["--auth-token-file", file.to_str().unwrap()]);
    let unavailable = Proxy::start(&server.url, |_: &str| Fate::Refused(503, "Down"));
    let (sender, heads) = mpsc::channel();
    let other = Proxy::start(&server.url, move |head: &str| {
        sender.send(head.to_owned()).unwrap();
        Fate::Refused(503, "Down")
    });
    let create = |stream: &str| {
        let mut command = weir(&["stream", "create", stream]);
        command.env("WEIR_URL", format!("{},{}", unavailable.url, server.url));
        Done::of(command.env("WEIR_TOKEN_FILE", &file).output().unwrap())
    };
    create("log").ok();
    create(&server.stream_url("log")).ok();
    // The listed nodes do not stand in for another server either.
    create(&format!("{}/v1/stream/log", other.url)).refused(7);
    assert!(!heads.recv().unwrap().contains(OPERATOR));
}
