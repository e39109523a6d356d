//! `weir stream` against a server.

use std::net::TcpListener;
use std::thread;

use serde_json::{Value, json};
use weir_test_kit::commands::run;
use weir_test_kit::ports::ANY;
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[test]
fn text_stream_lifecycle() {
    let server = Server::start(Storage::Memory);
    let created = server
        .stream(&["create", "a/b c", "--content-type", "text/plain", "--json"])
        .ok();
    assert_eq!(json(&created)["created"], true);
    assert_eq!(json(&created)["content_type"], "text/plain");
    let again = server
        .stream(&["create", "a/b c", "--content-type", "text/plain", "--json"])
        .ok();
    assert_eq!(json(&again)["created"], false);

    server.stream(&["append", "a/b c", "one\n"]).ok();
    let appended = server
        .stream_with("zwö\n".as_bytes(), &["append", "a/b c", "--json"])
        .ok();
    let appended = json(&appended);
    assert_eq!((&appended["input_bytes"], &appended["appends"]), (&json!(5), &json!(1)));
    assert_eq!(server.stream(&["read", "a/b c"]).ok(), "one\nzwö\n");
    let offset = appended["next_offset"].as_str().unwrap().to_owned();
    let read = server.stream(&["read", "a/b c", "--offset", &offset, "--show-offset"]);
    assert_eq!(read.err, format!("next offset: {offset}\n"));
    assert_eq!(read.ok(), "");

    server.stream(&["fork", "a/b c", "fork"]).ok();
    server.stream(&["append", "fork", "of its own\n", "--close"]).ok();
    assert_eq!(server.stream(&["read", "fork"]).ok(), "one\nzwö\nof its own\n");
    assert_eq!(server.stream(&["read", "a/b c"]).ok(), "one\nzwö\n");

    let closed = server.stream(&["close", "a/b c", "--json"]).ok();
    assert_eq!(
        json(&closed),
        json!({"stream": "a/b c", "next_offset": offset, "closed": true})
    );
    let listed = server.stream(&["list"]).ok();
    let lines: Vec<&str> = listed.lines().collect();
    assert_eq!(
        lines,
        [
            "SIZE              MESSAGES       STATE   TYPE        NAME",
            "9 B               2              closed  text/plain  a/b c",
            "11 B + inherited  1 + inherited  closed  text/plain  fork",
        ]
    );
    let listed = server.stream(&["list", "fo", "--json"]).ok();
    assert_eq!(json(&listed)["name"], "fork");
    assert_eq!(json(&listed)["stream"], "fork");

    server.stream(&["delete", "fork"]).ok();
    assert_eq!(server.stream(&["list", "fork"]).ok(), "");
}

#[test]
fn json_appends_values_and_reads_lines() {
    let server = Server::start(Storage::Memory);
    server
        .stream(&["create", "events", "--content-type", "application/json"])
        .ok();
    let input = "{\"a\": 1}\n{\"a\":\n 2}\n[3, [4]]\n";
    let appended = server
        .stream_with(input.as_bytes(), &["append", "events", "--json"])
        .ok();
    assert_eq!(json(&appended)["input_bytes"], input.len());
    let expected = "{\"a\": 1}\n{\"a\":  2}\n[3, [4]]\n";
    assert_eq!(server.stream(&["read", "events"]).ok(), expected);
    assert_eq!(
        server.stream(&["tail", "events", "-n", "2"]).ok(),
        "{\"a\":  2}\n[3, [4]]\n"
    );
    server.stream(&["append", "events", "-5.5"]).ok();
    assert_eq!(server.stream(&["tail", "events", "-1"]).ok(), "-5.5\n");
    let expected = format!("{expected}-5.5\n");
    let complaint = server.stream(&["append", "events", "{\"a\":"]).refused(1);
    assert!(
        complaint.starts_with("error: the argument: the input is not valid JSON"),
        "{complaint}"
    );
    assert_eq!(server.stream(&["read", "events"]).ok(), expected);
}

#[test]
fn large_file_round_trips_in_bounded_appends() {
    let server = Server::start(Storage::Memory);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("large");
    // The size of a line divides neither that of an append nor that of a page.
    let content: String = (0..1_500_000).map(|number| format!("{number:07}\n")).collect();
    std::fs::write(&file, &content).unwrap();
    let path = file.to_str().unwrap();
    for (name, content_type) in [("text", "text/plain"), ("bytes", "application/octet-stream")] {
        server.stream(&["create", name, "--content-type", content_type]).ok();
        let appended = server
            .stream(&["append", name, "--file", path, "--close", "--json"])
            .ok();
        let appended = json(&appended);
        assert_eq!(appended["input_bytes"], content.len());
        assert_eq!(appended["appends"], content.len().div_ceil(1 << 20));
        assert_eq!(appended["closed"], true);
        assert_eq!(server.stream(&["read", name]).ok(), content);
    }
    assert_eq!(server.stream(&["tail", "text", "-n", "2"]).ok(), "1499998\n1499999\n");
}

#[test]
fn errors_have_messages_and_exit_codes() {
    let server = Server::start(Storage::Memory);
    server
        .stream(&["create", "closed", "--closed", "--content-type", "text/plain"])
        .ok();
    server.stream(&["create", "open"]).ok();
    let cases: &[(&[&str], i32, &str)] = &[
        (&["read", "nothing"], 4, "error: The stream does not exist: "),
        (&["tail", "-f", "nothing"], 4, "error: "),
        (&["append", "nothing", "data"], 4, "error: "),
        (&["delete", "nothing"], 4, "error: The stream does not exist: "),
        (&["append", "closed", "data"], 5, "error: The stream is closed: "),
        (
            &["create", "open", "--closed"],
            5,
            "error: A different stream has this name: ",
        ),
        (
            &["read", "open", "--offset", "12x"],
            6,
            "error: stream 'open': The offset is not valid: '12x'; ",
        ),
        (
            &["create", "new", "--content-type", "nonsense"],
            6,
            "error: stream 'new': The Content-Type is not a media type: 'nonsense'; a media type must look like 'text/plain' ",
        ),
        (&["append", "open", ""], 1, "error: there is nothing to append\n"),
        (
            &["append", "open", "--file", "/nonexistent"],
            1,
            "error: /nonexistent cannot be read: ",
        ),
        (&["read", "a//b"], 2, "error: invalid value 'a//b'"),
        (&["read", "__ds/x"], 2, "error: invalid value '__ds/x'"),
        (&["append", "open", "x", "--file", "y"], 2, "error: "),
    ];
    for (args, code, start) in cases {
        let complaint = server.stream(args).refused(*code);
        assert!(complaint.starts_with(start), "{args:?}: {complaint}");
    }
    let complaint = server
        .stream(&["create", "open", "--content-type", "text/plain"])
        .refused(5);
    assert!(
        complaint.ends_with("; it has 'application/octet-stream', not 'text/plain'\n"),
        "{complaint}"
    );
    let mute = TcpListener::bind(ANY).unwrap();
    let url = format!("http://{}", mute.local_addr().unwrap());
    thread::spawn(move || mute.incoming().for_each(drop));
    let complaint = run(&["stream", "--url", &url, "list"]).refused(3);
    assert!(
        complaint.starts_with(&format!("error: no response from {url}: ")),
        "{complaint}"
    );
    let encrypted = server.url.replace("http://", "https://");
    let complaint = run(&["stream", "--url", &encrypted, "list"]).refused(3);
    assert!(complaint.contains("try http://"), "{complaint}");
    let complaint = run(&["stream", "--url", "ftp://127.0.0.1:9", "list"]).refused(2);
    assert!(
        complaint.contains("'ftp://127.0.0.1:9' is not a server's address"),
        "{complaint}"
    );
}

#[test]
fn help_explains_command_and_groups_server_flags() {
    for (command, explained) in [
        (
            ["stream", "append"],
            "Input for a JSON stream is a sequence of JSON values",
        ),
        (["stream", "tail"], "A line of a JSON stream is a message"),
        (["subscription", "claim"], "If it does not do so within the lease"),
        (["bench", "create"], "Nothing is deleted afterwards"),
    ] {
        let help = run(&[&command[..], &["--help"]].concat()).ok();
        assert!(help.contains(explained), "{help}");
        let (options, server) = help.split_once("\nServer:\n").unwrap();
        assert!(!options.contains("--ca ") && server.contains("--ca "), "{help}");
    }
}

#[test]
fn read_into_closed_pipe_succeeds() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "long", "--content-type", "text/plain"]).ok();
    server.stream_with(&vec![b'x'; 3_000_000], &["append", "long"]).ok();
    let mut command = server.command(&["read", "long"]);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = command.stdout(writer).output().unwrap();
    assert_eq!((output.status.code(), output.stderr), (Some(0), Vec::new()));
}

#[test]
fn info_describes_stream() {
    let server = Server::start(Storage::Memory);
    server
        .stream(&["create", "a", "--data", "four", "--ttl", "1h", "--closed"])
        .ok();
    server.stream(&["fork", "a", "ab"]).ok();
    let info = server.stream(&["info", "a", "--json"]).json();
    assert!(
        info["total_bytes"] == 4 && info["ttl_seconds"] == 3600 && info["closed"] == true,
        "{info}"
    );
    assert_eq!(info.get("forked_from"), None);
    let text = server.stream(&["info", "ab"]).ok();
    assert!(text.contains("\nforked from      a\n"), "{text}");
    assert!(text.contains("\nsize             0 B + inherited\n"), "{text}");
    assert!(info["name"] == "a" && info["stream"] == "a", "{info}");
    server.stream(&["info", "b"]).refused(4);
}

#[test]
fn list_by_update_and_by_folder() {
    let server = Server::start(Storage::Memory);
    for name in ["c", "b/1", "b/2/x", "a"] {
        server.stream(&["create", name]).ok();
    }
    let names = |args: &[&str]| {
        let table = server.stream(&[&["list"], args].concat()).ok();
        let names = table.lines().skip(1).filter_map(|line| line.split(' ').next_back());
        names.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names(&["--folders"]), "a b/ c");
    assert_eq!(names(&["--folders", "--limit=2"]), "a b/");
    assert_eq!(names(&["--folders", "b/"]), "b/1 b/2/");
    let folder = server.stream(&["list", "b", "--folders", "--json"]).json();
    assert_eq!(folder, serde_json::json!({"prefix": "b/"}));
    eventually("the append is the last update", || {
        server.stream(&["append", "c", "x"]).ok();
        names(&["--order=updated", "--limit=1"]) == "c"
    });
    server.stream(&["list", "--folders", "--order=updated"]).refused(2);
}
