//! `weir stream copy`.

use std::fmt::Display;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use weir_test_kit::commands::{Done, Running};
use weir_test_kit::ports::ANY;
use weir_test_kit::process::Signal;
use weir_test_kit::requests::header;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

use crate::logins::token_file;

fn url(server: &Server, name: &str) -> String {
    format!("{}/v1/stream/{name}", server.url)
}

fn tail(server: &Server, name: &str) -> String {
    header(&server.send("HEAD", name, &[], ""), "stream-next-offset")
}

fn content(server: &Server, name: &str) -> Vec<u8> {
    let output = server.command(&["read", name]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

#[test]
fn copy_keeps_data_and_metadata_with_separate_logins() {
    let home = tempfile::tempdir().unwrap();
    let token = token_file(home.path());
    let token = token.to_str().unwrap();
    let flags = [
        "--storage=memory",
        "--max-read-bytes=100",
        "--auth=on",
        "--auth-token-file",
        token,
    ];
    let (source, target) = (Server::start_in(home.path(), &flags), Server::start(Storage::Memory));
    let on_source = |input: &[u8], args: &str| {
        let args: Vec<&str> = args.split(' ').chain(["--token-file", token]).collect();
        source.stream_with(input, &args)
    };
    let json = "[[1, 2]]\n[]\n12345678901234567890.10\n{\"b\":\"],\\\"\",\"a\":1}\n";
    let binary: Vec<u8> = (0..=255).collect();
    on_source(b"", "create a/json --content-type application/json --ttl 1h").ok();
    on_source(json.as_bytes(), "append a/json --close").ok();
    on_source(b"", "create a/ü%?# --expires-at 2100-01-01T00:00:00Z").ok();
    on_source(&binary, "append a/ü%?# --append-bytes 70").ok();
    on_source(b"", "create a/empty --closed --content-type text/plain;charset=UTF-8").ok();
    on_source(b"", "create other").ok();

    let copy = |flags: &[&str]| {
        target.stream(&[&["copy", &source.url, "new", "--prefix=a/", "--append-bytes=20"], flags].concat())
    };
    assert!(
        copy(&["--token-file", token])
            .refused(6)
            .contains("--source-token-file")
    );
    assert_eq!(copy(&["--source-token-file", token]).ok().lines().count(), 3);
    assert_eq!(
        copy(&["--source-token-file", token])
            .ok()
            .matches(": 0 B copied")
            .count(),
        3
    );
    assert_eq!(content(&target, "new/a/json"), json.as_bytes());
    assert_eq!(content(&target, "new/a/ü%?#"), binary);
    for (name, own) in [
        ("a/json", "ttl_seconds"),
        ("a/ü%?#", "expires_at"),
        ("a/empty", "total_bytes"),
    ] {
        let original = on_source(b"", &format!("info {name} --json")).json();
        let copied = target.stream(&["info", &format!("new/{name}"), "--json"]).json();
        for field in ["content_type", "closed", "total_bytes", own] {
            assert_eq!(copied.get(field), Some(&original[field]), "{field} of {name}");
        }
    }
}

#[test]
fn killed_and_concurrent_copies_store_every_message_once() {
    let server = Server::start(Storage::Memory);
    for (name, content_type) in [("json", "application/json"), ("bytes", "application/octet-stream")] {
        let (from, to) = (url(&server, name), format!("{name}-copy"));
        for name in [name, &to] {
            server.stream(&["create", name, "--content-type", content_type]).ok();
        }
        let copy =
            |bytes: usize| Running::start(server.command(&["copy", &from, &to, "--append-bytes", &bytes.to_string()]));
        for round in 0..5 {
            let lines: String = (0..300).map(|number| format!("[{round},{number}]\n")).collect();
            server.stream_with(lines.as_bytes(), &["append", name]).ok();
            let before = tail(&server, &to);
            let mut running = copy(3 + round);
            eventually("the copy advances", || tail(&server, &to) != before);
            running.kill();
        }
        server.stream(&["close", name]).ok();
        for mut running in [copy(200), copy(333)] {
            assert_eq!(running.wait(), 0);
        }
        assert_eq!(content(&server, &to), content(&server, name));
    }
}

#[test]
fn copy_of_closed_stream_appears_whole() {
    let server = Server::start(Storage::Memory);
    let messages = serde_json::to_string(&Vec::from_iter(0..300)).unwrap();
    server.send("PUT", "closed", &[("stream-closed", "true")], &messages);
    let from = url(&server, "closed");
    let copy = |bytes| Running::start(server.command(&["copy", &from, "copy", "--append-bytes", bytes]));
    let copies = [copy("3"), copy("10")];
    eventually("the copy appears", || {
        server.send("HEAD", "copy", &[], "").status() == 200
    });
    assert_eq!(server.text("copy"), messages);
    for mut running in copies {
        assert_eq!(running.wait(), 0);
    }
}

#[test]
fn copy_leaves_differing_target_and_continues() {
    let home = tempfile::tempdir().unwrap();
    let (source, target) = (
        Server::start(Storage::Memory),
        Server::start_in(home.path(), &["--storage=memory", "--compat=reference"]),
    );
    let event = r#"{"headers":{"operation":"insert"}}"#;
    for (name, original, existing) in [
        ("other", "[1,2,3]", "[1,7]"),
        ("longer", "[1]", "[1,2]"),
        ("state", &format!("[{event},2]"), event),
    ] {
        source.send("PUT", name, &[], original);
        target.send("PUT", name, &[], existing);
    }
    source.stream(&["create", "text", "--data", "abcd"]).ok();
    target.stream(&["create", "text", "--data", "abX"]).ok();
    let copy = |names: &str| target.stream_with(names.as_bytes(), &["copy", &url(&source, ""), "--names", "-"]);
    assert!(copy("state\na//b\n").refused(2).contains("line 2"));
    copy("\n").refused(4);

    let done = copy("\u{feff}other\r\nlonger \r\n\r\n/v1/stream/state\r\ntext\r\ntypo");
    assert_eq!(done.code, 5, "{}", done.err);
    for part in [
        "in the message at byte 2",
        "data after byte 2",
        "source at byte 2",
        "typo: source",
        "4 of 5 streams",
    ] {
        assert!(done.err.contains(part), "{part}: {}", done.err);
    }
    assert!(done.out.starts_with("state: 2 B copied"), "{}", done.out);
    assert_eq!(
        ["other", "longer", "text"].map(|name| target.text(name)),
        ["[1,7]", "[1,2]", "abX"]
    );
    target
        .stream(&["copy", &target.url, "backup", "--prefix", ""])
        .refused(2);
}

#[test]
fn copy_resumes_trimmed_target_but_refuses_source_gap() {
    let server = Server::start(Storage::Memory);
    for (name, content_type) in [("json", "application/json"), ("bytes", "application/octet-stream")] {
        let to = format!("{name}-copy");
        let copy = || server.stream(&["copy", &url(&server, name), &to]);
        server
            .stream(&["create", name, "--content-type", content_type, "--data", "1\n"])
            .ok();
        // By itself, so that the target has a message boundary here.
        copy().ok();
        let first = tail(&server, &to);
        server.stream(&["append", name, "2\n"]).ok();
        copy().ok();
        server.stream(&["trim", &to, "--before", &first]).ok();
        server.stream(&["append", name, "3\n"]).ok();
        let done = copy();
        assert!(done.err.contains("trimmed, and lacks the first 2 B"), "{}", done.err);
        assert_eq!(done.code, 5);
        server.stream(&["append", name, "4\n"]).ok();
        server.stream(&["trim", name, "--before", "now"]).ok();
        server.stream(&["append", name, "5\n"]).ok();
        copy().refused(5);
        assert_eq!(content(&server, &to), b"2\n3\n");
    }
}

#[test]
fn unverifiable_copy_fails() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::start_in(home.path(), &["--storage=memory", "--max-body-bytes=100"]);
    let copy = |name: &str| server.stream(&["copy", &url(&server, name), &format!("{name}-copy"), "--json"]);
    let failure = |name: &str| {
        let done = copy(name);
        assert_eq!(done.code, 5, "{}", done.err);
        let line: serde_json::Value = serde_json::from_str(&done.out).unwrap();
        assert_eq!(line["stream"], format!("{name}-copy"));
        line["error"].as_str().unwrap().to_owned()
    };
    let trim = |name: &str, before: &str| server.stream(&["trim", name, "--before", before]).ok();

    // A target with other data was emptied by a trim.
    server.send("PUT", "purged", &[], "[1,2,3]");
    server.send("PUT", "purged-copy", &[], "[7]");
    trim("purged-copy", "now");
    assert!(failure("purged").contains("all its messages were trimmed"));
    assert_eq!(server.text("purged-copy"), "[]");

    // Retention has emptied a copy. It resumes, but not from another stream of the same name.
    server.send("PUT", "aged", &[], "[1]");
    server.send("PUT", "aged-copy", &[("weir-retain-seconds", "3600")], "");
    copy("aged").ok();
    trim("aged-copy", "now");
    server.send("POST", "aged", &[], "[2]");
    let resumed = copy("aged");
    assert_eq!(resumed.code, 5, "the target lacks a message");
    assert_eq!(server.text("aged-copy"), "[2]");
    trim("aged-copy", "now");
    server.send("DELETE", "aged", &[], "");
    server.send("PUT", "aged", &[], "[3,4,5]");
    assert!(failure("aged").contains("all its messages were trimmed"));
    assert_eq!(server.text("aged-copy"), "[]");

    // Equal messages hide that a source was trimmed between two runs.
    server.send("PUT", "equal", &[], "[1]");
    let first = tail(&server, "equal");
    server.send("POST", "equal", &[], "[1]");
    copy("equal").ok();
    server.send("POST", "equal", &[], "[1]");
    trim("equal", &first);
    assert!(failure("equal").contains("the source was trimmed"));

    // A copy of a trimmed source resumes, until the source is trimmed again.
    server.send("DELETE", "equal-copy", &[], "");
    copy("equal").ok();
    let third = tail(&server, "equal");
    server.send("POST", "equal", &[], "[1]");
    assert_eq!(copy("equal").json()["copied_bytes"], 2);
    server.send("POST", "equal", &[], "[1,1]");
    trim("equal", &third);
    assert!(failure("equal").contains("the source was trimmed"));
    assert_eq!(server.text("equal-copy"), "[1,1,1]");

    // Another stream of the same name is trimmed at the same offset.
    for (messages, is_copied) in [("[2]", true), ("[2,3]", false)] {
        server.send("PUT", "again", &[], "[1]");
        trim("again", "now");
        server.send("POST", "again", &[], messages);
        assert_eq!(copy("again").code == 0, is_copied);
        server.send("DELETE", "again", &[], "");
    }

    // One cluster under two addresses.
    let alias = server.url.replace("127.0.0.1", "localhost");
    let refused = server.stream(&["copy", &alias, "archive", "--prefix="]).refused(2);
    assert!(refused.contains("the same cluster"), "{refused}");
    assert_eq!(server.stream(&["list", "archive"]).ok(), "");
    let refused = server.stream(&["copy", &format!("{alias}/v1/stream/equal")]).refused(2);
    assert!(refused.contains("the same stream"), "{refused}");

    // Messages of the largest size.
    server.send("PUT", "large", &[], &format!("\"{}\"", "x".repeat(98)));
    server.send("POST", "large", &[], &format!("[[\"{}\"]]", "x".repeat(94)));
    let args = ["copy", &url(&server, "large"), "large-copy", "--append-bytes=100"];
    server.stream(&args).ok();
    assert_eq!(content(&server, "large-copy"), content(&server, "large"));
}

#[test]
fn cut_over_checks_targets_of_idle_streams() {
    let server = Server::start(Storage::Memory);
    for name in ["deleted", "purged", "replaced", "written"] {
        server.send("PUT", &format!("a/{name}"), &[], "[1,2]");
    }
    let mut copy = Running::start(server.command(&["copy", &server.url, "b", "--prefix=a/", "--follow", "--json"]));
    copy.until_it_says("following");
    server.send("DELETE", "b/a/deleted", &[], "");
    server.send("POST", "b/a/purged", &[("weir-trim-before", "now")], "");
    server.send("DELETE", "b/a/replaced", &[], "");
    server.send("PUT", "b/a/replaced", &[], "[1]");
    server.send("POST", "b/a/written", &[], "[3]");
    copy.signal(Signal::INT);
    assert_eq!(copy.wait(), 5);
    let failed: Vec<bool> = copy.out().iter().map(|line| line.contains("\"error\"")).collect();
    assert_eq!(failed, [false, true, false, true]);
    assert_eq!(
        ["b/a/deleted", "b/a/replaced"].map(|name| server.text(name)),
        ["[1,2]"; 2]
    );
}

#[test]
fn cut_over_fails_while_source_grows() {
    let target = Server::start(Storage::Memory);
    // Each pass reads one message, and the next HEAD shows another one.
    let pass = |number| [(format!("{number:04}"), ""), (format!("{number:04}"), "[1]")];
    let (source, _requests) = scripted((0..1000).flat_map(pass));
    let mut copy = Running::start(target.command(&["copy", &format!("{source}/a"), "--follow"]));
    copy.until_it_says("following");
    copy.signal(Signal::INT);
    copy.until_it_says("stop its writers");
    assert_eq!(copy.wait(), 5);
}

#[test]
fn follow_survives_restart_and_makes_final_pass() {
    let home = tempfile::tempdir().unwrap();
    let (source, mut target) = (Server::start(Storage::Memory), Server::start_in(home.path(), &[]));
    source.send("PUT", "a", &[], "1");
    source.send("PUT", "deleted", &[], "1");
    let mut copy = Running::start(target.command(&["copy", &source.url, "--prefix=", "--follow"]));
    copy.until_it_says("following");
    target.kill();
    source.send("POST", "a", &[], "2");
    source.send("PUT", "b", &[], "1");
    source.send("DELETE", "deleted", &[], "");
    copy.until_it_says("retrying");
    target.restart();
    eventually("the new stream arrives", || target.text("b") == "[1]");
    source.send("POST", "a", &[("stream-closed", "true")], "3");
    copy.signal(Signal::INT);
    assert_eq!(copy.wait(), 0);
    assert_eq!(["a", "deleted"].map(|name| target.text(name)), ["[1,2,3]", "[1]"]);
    assert_eq!(header(&target.send("HEAD", "a", &[], ""), "stream-closed"), "true");
}

#[test]
fn proxy_404_does_not_count_as_deleted_source() {
    for (incarnation, cause) in [
        ("Stream-Incarnation: 1.1\r\n", "check the proxy"),
        ("", "does not route"),
    ] {
        let (target, listener) = (Server::start(Storage::Memory), TcpListener::bind(ANY).unwrap());
        let source = format!("http://{}/a", listener.local_addr().unwrap());
        let (unroute, unrouted) = channel::<()>();
        std::thread::spawn(move || {
            for mut socket in listener.incoming().map(Result::unwrap) {
                let lines = BufReader::new(&socket).lines().map(Result::unwrap);
                lines.take_while(|line| !line.is_empty()).for_each(drop);
                let is_routed = unrouted.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty);
                let status = if is_routed { "200 OK" } else { "404 Not Found" };
                let headers =
                    "Connection: close\r\nContent-Type: text/plain\r\nStream-Next-Offset: 1\r\nContent-Length: 1";
                let _ = write!(socket, "HTTP/1.1 {status}\r\n{incarnation}{headers}\r\n\r\nx");
            }
        });
        let mut copy = Running::start(target.command(&["copy", &source, "--follow"]));
        copy.until_it_says("following");
        drop(unroute);
        copy.until_it_says(cause);
        assert_eq!(copy.wait(), 4);
    }
}

/// A server that sends these offsets and bodies in turn, and reports the requests' heads. A `|` breaks a body off.
fn scripted<O: Display>(responses: impl IntoIterator<Item = (O, &'static str)>) -> (String, Receiver<String>) {
    scripted_heads(Vec::from_iter(responses.into_iter().map(|(offset, body)| {
        let head = format!("200 OK\r\nContent-Type: application/json\r\nStream-Next-Offset: {offset}");
        (head, body)
    })))
}

/// A server that sends these response heads and bodies in turn, and reports the requests' heads.
fn scripted_heads(responses: Vec<(String, &'static str)>) -> (String, Receiver<String>) {
    let listener = TcpListener::bind(ANY).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        for (head, body) in responses {
            let (mut socket, _) = listener.accept().unwrap();
            let lines = BufReader::new(&socket).lines().map(Result::unwrap);
            sender
                .send(lines.take_while(|line| !line.is_empty()).collect())
                .unwrap();
            let (length, sent) = (body.len(), body.split('|').next().unwrap());
            let response = format!("HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{sent}");
            socket.write_all(response.as_bytes()).unwrap();
        }
    });
    (url, requests)
}

#[test]
fn copy_handles_truncated_and_repaged_responses() {
    let target = Server::start(Storage::Memory);
    let (source, requests) = scripted([
        ("z", ""),
        ("b+", "[1]"),
        ("z", "[2,3,4,5|5]"),
        ("z", ""),
        ("c", "[2]"),
        ("d", "[]"),
        ("z", "[3, 4, 55]"),
        ("zz", ""),
    ]);
    let mut command = target.command(&[
        "copy",
        &format!("{source}/logs/a?key=secret"),
        "--append-bytes=1",
        "--json",
    ]);
    let done = Done::of(command.env("WEIR_TOKEN", "of-the-target").output().unwrap());
    assert!(
        done.err.contains("retrying") && !done.err.contains("secret"),
        "{}",
        done.err
    );
    assert!(done.err.contains("still being written to"), "{}", done.err);
    assert_eq!(done.json()["source_offset"], "z");
    assert_eq!(target.text("logs/a"), "[1,2,3,4,55]");
    let requests: Vec<String> = requests.iter().collect();
    assert!(
        requests[4].starts_with("GET /logs/a?key=secret&offset=b%2B "),
        "{requests:?}"
    );
    assert!(!requests.concat().contains("of-the-target"));

    // Its offsets may be plain numbers, which stay as they are.
    let (other, requests) = scripted([("9", ""), ("9", "")]);
    target
        .stream(&["read", &format!("{other}/v1/stream/a"), "--offset", "8"])
        .ok();
    assert!(requests.iter().last().unwrap().contains("?offset=8 "));

    // As a target, such a server would ignore the preconditions.
    let (other, _requests) = scripted([("0000000000000000_0000000000000000", "")]);
    let refused = target
        .stream(&["copy", &url(&target, "logs/a"), &format!("{other}/v1/stream/a")])
        .refused(6);
    assert!(refused.contains("the target must be Weir"), "{refused}");
}

#[test]
fn copy_resumes_with_decreasing_ttl() {
    let target = Server::start(Storage::Memory);
    let head = |offset: u8, ttl: u32| {
        format!("200 OK\r\nContent-Type: application/json\r\nStream-Next-Offset: {offset}\r\nStream-TTL: {ttl}")
    };
    for (tail, renewed_ttl, messages) in [(1, 3600, "[1]"), (2, 3599, "[1,2]")] {
        // The source is about to expire, until the first read renews it.
        let mut responses = vec![(head(tail, 5), ""), (head(tail, renewed_ttl), "[]")];
        responses.extend(["", messages, ""].map(|body| (head(tail, renewed_ttl), body)));
        let (source, _requests) = scripted_heads(responses);
        target.stream(&["copy", &format!("{source}/a")]).ok();
        assert_eq!(target.text("a"), messages);
        assert_eq!(header(&target.send("HEAD", "a", &[], ""), "stream-ttl"), "3600");
    }

    // Weir reports the full TTL, so a different one is a conflict.
    target.send("PUT", "b", &[("stream-ttl", "60")], "[1,2]");
    target.stream(&["copy", &url(&target, "b"), "a"]).refused(5);
}

#[test]
fn copy_reads_ndjson_source() {
    let target = Server::start(Storage::Memory);
    let head =
        |kind: &str, offset: u8| format!("200 OK\r\nContent-Type: application/{kind}\r\nStream-Next-Offset: {offset}");
    let (source, _requests) = scripted_heads(vec![
        (head("json", 3), ""),
        (head("x-ndjson", 1), "[1, 2]\n12"),
        (head("x-ndjson", 2), "34\n{}\n"),
        (head("x-ndjson", 3) + "\r\nStream-Up-To-Date: true", "[]"),
        (head("json", 3), ""),
    ]);
    target.stream(&["copy", &format!("{source}/a")]).ok();
    assert_eq!(content(&target, "a"), b"[1, 2]\n1234\n{}\n[]\n");
}

#[test]
fn copy_gives_up_when_retry_after_exceeds_retry_for() {
    let target = Server::start(Storage::Memory);
    for selection in ["a", "--prefix="] {
        let busy = ("503 Service Unavailable\r\nRetry-After: 5".to_owned(), "");
        let (source, requests) = scripted_heads(vec![busy; 2]);
        target
            .stream(&["copy", &source, selection, "--retry-for=2s"])
            .refused(7);
        assert_eq!(requests.try_iter().count(), 1, "{selection}");
    }
}
