//! `weir stream append` with a pipe that stays open.

use std::io::Write as _;
use std::process::{ChildStdin, Stdio};
use std::sync::{Mutex, mpsc};

use weir_test_kit::commands::{Running, weir};
use weir_test_kit::process::Signal;
use weir_test_kit::proxy::{Fate, Proxy};
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::{LONG, eventually, with_enough_time};

/// Starts the command for the stream `log`, and returns its input too.
pub(crate) fn pipe(url: &str, flags: &[&str]) -> (Running, ChildStdin) {
    let mut command = weir(&["stream", "append", "log", "--url", url]);
    command.args(flags).stdin(Stdio::piped());
    let mut append = Running::start(command);
    let input = append.stdin.take().unwrap();
    (append, input)
}

pub(crate) fn until_stored(server: &Server, expected: &str) {
    eventually("the input is stored", || {
        server.stream(&["read", "log"]).ok() == expected
    });
}

fn server_with_log(content_type: &str) -> Server {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "log", "--content-type", content_type]).ok();
    server
}

/// A proxy that reports each append, and holds it until the sender is dropped.
fn holding_proxy(server: &Server) -> (Proxy, mpsc::Receiver<()>, mpsc::Sender<()>) {
    let (arrived, arrivals) = mpsc::channel();
    let (release, released) = mpsc::channel();
    let released = Mutex::new(released);
    let proxy = Proxy::start(&server.url, move |head: &str| {
        if head.starts_with("POST") {
            let _ = arrived.send(());
            let _ = released.lock().unwrap().recv();
        }
        Fate::Passes
    });
    (proxy, arrivals, release)
}

#[test]
fn line_of_any_size_is_stored_while_pipe_is_open() {
    let server = server_with_log("application/json");
    let (mut append, mut input) = pipe(&server.url, &[]);
    let mut written = String::new();
    for size in [1, 20_000, 100_000, 1_300_000, 3_000_000] {
        let line = format!("{{\"output\":\"{}\"}}\n", "x".repeat(size));
        input.write_all(line.as_bytes()).unwrap();
        written.push_str(&line);
        until_stored(&server, &written);
    }
    drop(input);
    assert_eq!(append.wait(), 0);
}

#[test]
fn input_is_read_during_a_request() {
    let server = server_with_log("text/plain");
    let (proxy, arrivals, release) = holding_proxy(&server);
    let (mut append, mut input) = pipe(&proxy.url, &["--json"]);
    input.write_all(b"first\n").unwrap();
    arrivals.recv_timeout(LONG).unwrap();
    // More than a pipe holds, and less than an append.
    let more = "line\n".repeat(150_000);
    input.write_all(more.as_bytes()).unwrap();
    drop((input, release));
    assert_eq!(append.wait(), 0);
    let report = append.out().recv_timeout(LONG).unwrap();
    assert!(report.contains("\"appends\":2"), "{report}");
    until_stored(&server, &format!("first\n{more}"));
}

#[test]
fn signal_stores_complete_lines_and_leaves_stream_open() {
    for (signal, name, code) in [(Signal::INT, "SIGINT", 130), (Signal::TERM, "SIGTERM", 143)] {
        let server = server_with_log("application/json");
        let (proxy, arrivals, release) = holding_proxy(&server);
        let (mut append, mut input) = pipe(&proxy.url, &["--close"]);
        input.write_all(b"1\n").unwrap();
        arrivals.recv_timeout(LONG).unwrap();
        input.write_all(b"2\n3\n{\"unfinished\":").unwrap();
        append.signal(signal);
        append.until_it_says("storing what was read");
        drop(release);
        assert_eq!(append.wait(), code);
        append.until_it_says(&format!("error: {name} has ended the command (the first 6 bytes"));
        assert_eq!(server.stream(&["read", "log"]).ok(), "1\n2\n3\n");
        assert_eq!(server.stream(&["info", "log", "--json"]).json()["closed"], false);
    }
}

#[test]
fn quiet_pipe_keeps_its_stream_alive() {
    for limit in ["weir-writer-timeout", "stream-ttl"] {
        let server = Server::start(Storage::Memory);
        let has_ended = |name| {
            let head = server.send("HEAD", name, &[], "");
            head.status() == 404 || head.headers().contains_key("stream-closed")
        };
        with_enough_time(1, |seconds| {
            let create = |name, seconds: u64| {
                server.send("DELETE", name, &[], "");
                server.send("PUT", name, &[(limit, &seconds.to_string())], "");
            };
            create("log", seconds);
            let (mut append, input) = pipe(&server.url, &["--close"]);
            create("clock", seconds * 3);
            eventually("a stream without a writer has ended", || has_ended("clock"));
            let is_alive = !has_ended("log");
            drop(input);
            (append.wait() == 0 && is_alive).then_some(())
        });
    }
}

#[test]
fn pipe_does_not_continue_in_recreated_stream() {
    let server = server_with_log("text/plain");
    let (proxy, arrivals, release) = holding_proxy(&server);
    let (mut append, mut input) = pipe(&proxy.url, &[]);
    input.write_all(b"old\n").unwrap();
    arrivals.recv_timeout(LONG).unwrap();
    server.stream(&["delete", "log"]).ok();
    server.stream(&["create", "log", "--content-type", "text/plain"]).ok();
    drop((input, release));
    assert_eq!(append.wait(), 6);
    assert_eq!(server.stream(&["read", "log"]).ok(), "");
}
