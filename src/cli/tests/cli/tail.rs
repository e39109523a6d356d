//! `weir stream tail`.

use std::io::{Read as _, Write as _};
use std::process::Stdio;

use weir_test_kit::commands::{Done, Running};
use weir_test_kit::process::Signal;
use weir_test_kit::requests::http;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::{LONG, eventually};

#[test]
fn tail_shows_last_lines() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "log", "--content-type", "text/plain"]).ok();
    let text: String = (0..40_000).map(|number| format!("line {number}\n")).collect();
    server.stream_with(text.as_bytes(), &["append", "log"]).ok();
    let expected = |count: usize| text.split_inclusive('\n').skip(40_000 - count).collect::<String>();
    assert_eq!(server.stream(&["tail", "log"]).ok(), expected(10));
    assert_eq!(server.stream(&["tail", "log", "-n", "20000"]).ok(), expected(20_000));
    assert_eq!(server.stream(&["tail", "-5", "log"]).ok(), expected(5));
    assert_eq!(server.stream(&["tail", "log", "-n", "50000"]).ok(), text);
    assert_eq!(server.stream(&["tail", "log", "-n", "0"]).ok(), "");
    assert_eq!(server.stream(&["tail", "log", "--offset", "-1"]).ok(), text);
}

#[test]
fn follow_ends_when_stream_closes() {
    let server = Server::start(Storage::Memory);
    server
        .stream(&["create", "log", "--content-type", "text/plain", "--data", "old\n"])
        .ok();
    let mut tail = Running::start(server.command(&["tail", "-f", "log"]));
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "old");
    server.stream(&["append", "log", "new\n"]).ok();
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "new");
    server.stream(&["append", "log", "last\n", "--close"]).ok();
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "last");
    assert_eq!(tail.wait(), 0);
    assert_eq!(Vec::from_iter(&tail.err), ["weir: 'log' is closed"]);
}

#[test]
fn follow_says_that_stream_was_abandoned_or_deleted() {
    let server = Server::start(Storage::Memory);
    let text = ("content-type", "text/plain");
    server.send("PUT", "dead", &[text, ("weir-writer-timeout", "1")], "half\n");
    // The first command usually sees the end while it follows, and the others find it at their start.
    for (lines, out) in [("-n1", "half\n"), ("-n1", "half\n"), ("-n0", "")] {
        let done = server.stream(&["tail", "-f", "dead", lines]);
        assert_eq!((done.code, done.out.as_str()), (5, out));
        assert!(done.err.starts_with("error: 'dead' was abandoned"), "{}", done.err);
    }
    assert_eq!(server.stream(&["tail", "dead"]).ok(), "half\n");

    // A fork keeps the name of its deleted source, which then gets another status.
    for (name, has_fork) in [("plain", false), ("source", true)] {
        server.send("PUT", name, &[text], "first\n");
        if has_fork {
            server.stream(&["fork", name, "fork"]).ok();
        }
        let mut tail = Running::start(server.command(&["tail", "-f", name]));
        assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "first");
        server.stream(&["delete", name]).ok();
        assert_eq!(tail.wait(), 4);
        tail.until_it_says(&format!("error: '{name}' was deleted"));
    }
}

#[test]
fn read_and_follow_fail_when_stream_is_recreated() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::start_in(home.path(), &["--storage=memory", "--max-read-bytes=100"]);
    // More than a pipe holds, so that a command waits for its reader after the first page.
    let message = format!("\"{}\"", "x".repeat(1_500_000));
    let create = |messages| {
        server.send("DELETE", "log", &[], "");
        server.send(
            "PUT",
            "log",
            &[],
            &format!("[{}]", vec![message.as_str(); messages].join(",")),
        );
    };
    for (args, messages) in [(&["read", "log"][..], 2), (&["tail", "log", "-f"], 1)] {
        create(messages);
        let mut command = server.command(args);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        create(2);
        server.stream(&["close", "log"]).ok();
        let done = Done::of(child.wait_with_output().unwrap());
        assert_eq!((done.code, done.out.lines().count()), (6, 1), "{}", done.err);
        assert!(done.err.contains("re-created or restored"), "{}", done.err);
    }
}

#[test]
fn follow_survives_restarts_without_duplicates() {
    for storage in ["redb", "file"] {
        let home = tempfile::tempdir().unwrap();
        let args = ["--storage", storage, "--long-poll-timeout", "500ms"];
        let mut server = Server::start_in(home.path(), &args);
        server
            .stream(&["create", "log", "--content-type", "application/json"])
            .ok();
        let mut tail = Running::start(server.command(&["tail", "-f", "log", "--offset", "-1"]));
        for round in 0..4 {
            for number in 0..5 {
                server
                    .stream(&["append", "log", &format!("{}", round * 5 + number)])
                    .ok();
            }
            // Checks only the first line, as some others may arrive only after the restart.
            assert_eq!(tail.out().recv_timeout(LONG).unwrap(), (round * 5).to_string());
            if round == 1 {
                server.signal(Signal::TERM);
                assert!(server.wait(LONG).0.success());
            } else {
                server.kill();
            }
            tail.until_it_says("retrying until the server responds");
            server.restart();
            tail.until_it_says("reconnected, resuming at ");
            for number in 1..5 {
                assert_eq!(tail.out().recv_timeout(LONG).unwrap(), (round * 5 + number).to_string());
            }
        }
        server.stream(&["close", "log"]).ok();
        assert_eq!(tail.wait(), 0);
        assert!(tail.out().recv().is_err(), "it printed more than was appended");
        assert_eq!(Vec::from_iter(&tail.err), ["weir: 'log' is closed"]);
    }
}

#[test]
fn append_from_pipe_waits_for_server_restart() {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &[]);
    server.stream(&["create", "log", "--content-type", "text/plain"]).ok();
    let mut command = server.command(&["append", "log", "--retry-for", "5m"]);
    command.stdin(Stdio::piped());
    let mut append = Running::start(command);
    let mut input = append.stdin.take().unwrap();
    input.write_all(b"one\n").unwrap();
    let mut tail = Running::start(server.command(&["tail", "-f", "log"]));
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "one");
    server.kill();
    input.write_all(b"two\n").unwrap();
    append.until_it_says("retrying in");
    server.restart();
    assert_eq!(tail.out().recv_timeout(LONG).unwrap(), "two");
    drop(input);
    assert_eq!(append.wait(), 0);
    assert_eq!(server.stream(&["read", "log"]).ok(), "one\ntwo\n");
    server.stream(&["close", "log"]).ok();
    assert_eq!(tail.wait(), 0);
}

#[test]
fn append_from_file_resumes_after_server_restart() {
    // An append may be complete before a kill, which then does not count.
    let mut interruptions = 0;
    eventually("three kills have interrupted an append", || {
        interruptions += append_file_during_kills();
        interruptions >= 3
    });
}

/// Checks that the file is stored once. Returns how many kills came before the command's end.
fn append_file_during_kills() -> usize {
    let home = tempfile::tempdir().unwrap();
    let mut server = Server::start_in(home.path(), &[]);
    server.stream(&["create", "log", "--content-type", "text/plain"]).ok();
    let file = home.path().join("input");
    let text: String = (0..400_000).map(|number| format!("line {number}\n")).collect();
    std::fs::write(&file, &text).unwrap();
    let path = file.to_str().unwrap();
    let args = [
        "append",
        "log",
        "--file",
        path,
        "--append-bytes",
        "4096",
        "--close",
        "--retry-for",
        "5m",
    ];
    let mut append = Running::start(server.command(&args));
    let mut interruptions = 0;
    for _ in 0..3 {
        let client = http().build().unwrap();
        let tail = || {
            let response = client.head(server.stream_url("log")).send().unwrap();
            response.headers().get("stream-next-offset").cloned()
        };
        let before = eventually("the stream is served", tail);
        eventually("the append goes on, or has ended", || {
            tail().is_some_and(|now| now != before) || !append.is_running()
        });
        server.kill();
        interruptions += usize::from(append.is_running());
        server.restart();
    }
    let code = append.wait();
    assert_eq!(code, 0, "{:?}", append.err.iter().collect::<Vec<_>>());
    assert_eq!(server.stream(&["read", "log"]).ok(), text);
    interruptions
}
