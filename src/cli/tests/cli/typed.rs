//! `weir stream` as people use it: pasted names and addresses, standard input, files from other programs.

use std::process::Command;

use weir_test_kit::commands::{Done, weir};
use weir_test_kit::printed::Printed;
use weir_test_kit::server::{Server, Storage};

const JSON: [&str; 2] = ["--content-type", "application/json"];
const TEXT: [&str; 2] = ["--content-type", "text/plain"];

fn create(server: &Server, name: &str, content_type: [&str; 2]) {
    server.stream(&[&["create", name], &content_type[..]].concat()).ok();
}

#[test]
fn read_output_appends_as_same_messages() {
    let server = Server::start(Storage::Memory);
    for name in ["a", "b", "lines", "elements"] {
        create(&server, name, JSON);
    }
    // Two messages, as in the body of an HTTP append.
    let appended = server.stream(&["append", "a", "[[1,2],[3]]"]);
    assert!(
        appended.err.contains("each element of the array is a message"),
        "{}",
        appended.err
    );
    for _ in 0..2 {
        let read = server.stream(&["read", "a"]).ok();
        assert_eq!(read, "[1,2]\n[3]\n");
        server.stream_with(read.as_bytes(), &["append", "b"]).ok();
    }
    assert_eq!(server.stream(&["read", "b"]).ok(), "[1,2]\n[3]\n[1,2]\n[3]\n");

    for line in ["[4, 5]\n", "[4, 5]"] {
        let appended = server.stream_with(line.as_bytes(), &["append", "lines"]);
        assert!(
            appended.err.contains("the line is one message; --elements"),
            "{}",
            appended.err
        );
    }
    assert_eq!(server.stream(&["read", "lines"]).ok(), "[4, 5]\n[4, 5]\n");
    server
        .stream_with(b"[4, 5]\n[6]\n", &["append", "elements", "--elements"])
        .ok();
    assert_eq!(server.stream(&["read", "elements"]).ok(), "4\n5\n6\n");
}

#[test]
fn invalid_json_appends_nothing_and_reports_line() {
    let server = Server::start(Storage::Memory);
    create(&server, "json", JSON);
    let dir = tempfile::tempdir().unwrap();
    let cases: [(&[u8], &str); 6] = [
        (b"{\"n\":1}\n{\"n\":2}\n{\"n\":3,}\n", " at line 3 column 8"),
        (
            "1,Zo\u{eb},12.50\n2,\u{141}ukasz,0.10\n".as_bytes(),
            " at line 1 column 2",
        ),
        (
            b"\"id\"\t\"name\"\n\"1\"\t\"Zoe\"\n",
            "a tab between two values at line 1 column 6",
        ),
        (b"\xff\xfe{\0\"\0n\0\"\0:\x001\0}\0", "the input is UTF-16"),
        (b"{\0\"\0n\0\"\0:\x001\0}\0", "the input is UTF-16"),
        (b"{\"n\":1}\n{\"n\":", " at line 2 column 5"),
    ];
    for (input, told) in cases {
        let file = dir.path().join("input");
        std::fs::write(&file, input).unwrap();
        let from_file = server.stream(&["append", "json", "--file", file.to_str().unwrap()]);
        for complaint in [
            from_file.refused(1),
            server.stream_with(input, &["append", "json"]).refused(1),
        ] {
            assert!(complaint.contains(told), "{complaint}");
        }
    }
    assert_eq!(server.stream(&["read", "json"]).ok(), "");
    server
        .stream_with(b"\xef\xbb\xbf{\"n\":1}\r\n", &["append", "json"])
        .ok();
    assert_eq!(server.stream(&["read", "json"]).ok(), "{\"n\":1}\n");
}

#[test]
fn append_keeps_text_bytes_and_warns_of_encoding() {
    let server = Server::start(Storage::Memory);
    create(&server, "plain", TEXT);
    create(&server, "latin", ["--content-type", "text/plain; charset=iso-8859-1"]);
    for (name, input, told) in [
        (
            "plain",
            &b"\xef\xbb\xbfa\r\n"[..],
            "the input begins with a byte order mark, and is stored as it is",
        ),
        ("plain", b"Zo\xeb\n", "the input is not UTF-8, and is stored as it is"),
        ("plain", "Zo\u{eb}\n".as_bytes(), ""),
        ("latin", b"Zo\xeb\n", ""),
    ] {
        let appended = server.stream_with(input, &["append", name]);
        assert!(
            appended.err.contains(told) && appended.err.is_empty() == told.is_empty(),
            "{}",
            appended.err
        );
        appended.ok();
        let read = server.command(&["read", name]).output().unwrap().stdout;
        assert!(read.ends_with(input), "{read:?}");
    }
}

#[test]
fn hyphen_means_stdin_and_plus_counts_from_start() {
    let server = Server::start(Storage::Memory);
    create(&server, "log", TEXT);
    server.stream_with(b"l1\nl2\n", &["append", "log", "-"]).ok();
    server.stream_with(b"l3\n", &["append", "log", "--file", "-"]).ok();
    for (count, expected) in [("+1", "l1\nl2\nl3\n"), ("+3", "l3\n"), ("+4", ""), ("1", "l3\n")] {
        assert_eq!(server.stream(&["tail", "-n", count, "log"]).ok(), expected, "{count}");
    }
    create(&server, "json", JSON);
    server.stream(&["append", "json", "[1,2,3]"]).ok();
    assert_eq!(server.stream(&["tail", "-n", "+2", "json"]).ok(), "2\n3\n");

    server.stream(&["fork", "log", "empty", "--offset", "-1"]).ok();
    assert_eq!(server.stream(&["read", "empty"]).ok(), "");
    server.stream(&["fork", "log", "full", "--offset", "now"]).ok();
    assert_eq!(server.stream(&["read", "full"]).ok(), "l1\nl2\nl3\n");

    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    let appended = server.stream(&["append", "log", path]);
    assert!(appended.err.contains("--file "), "{}", appended.err);
    assert_eq!(server.stream(&["tail", "-n", "1", "log"]).ok(), path);
    std::fs::write(path, "\ncontent").unwrap();
    let advice = Printed::flag(&appended.err, "--file", 1).after(&["append", "log"]);
    server.stream(&advice.args()).ok();
    assert_eq!(server.stream(&["tail", "-n", "1", "log"]).ok(), "content");
}

#[test]
fn tail_of_untyped_stream_prints_text_or_warns() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "x"]).ok();
    server.stream(&["append", "x", "hi"]).ok();
    assert_eq!(server.stream(&["tail", "x"]).ok(), "hi");
    server.stream_with(b"\0\xff", &["append", "x"]).ok();
    let tail = server.stream(&["tail", "x"]);
    assert_eq!(
        tail.err,
        "weir: 'x' is not text, so it has no last lines; --offset -1 prints all of it\n"
    );
    let advice = Printed::flag(&tail.err, "--offset", 1).after(&["tail", "x"]);
    assert_eq!(server.command(&advice.args()).output().unwrap().stdout, b"hi\0\xff");
    assert_eq!(tail.ok(), "");
}

#[test]
fn pasted_stream_and_server_urls_are_accepted() {
    let server = Server::start(Storage::Memory);
    create(&server, "orders", TEXT);
    server.stream(&["append", "/v1/stream/orders", "paid"]).ok();
    let stream = format!("{}/v1/stream/orders", server.url);
    // The URL also selects the server.
    assert_eq!(
        Done::of(weir(&["stream", "read", &stream]).output().unwrap()).ok(),
        "paid"
    );
    let address = server.url.trim_start_matches("http://");
    let local = address.replace("127.0.0.1", "localhost");
    for url in [
        address,
        &local,
        &format!("{}/v1/stream", server.url),
        &format!("'{}'", server.url),
    ] {
        assert_eq!(
            Done::of(weir(&["stream", "read", "orders", "--url", url]).output().unwrap()).ok(),
            "paid"
        );
    }
    for name in ["v1/stream/x", "a%20b", "x?offset=-1", "x "] {
        server.stream(&["create", name]).refused(2);
    }
    for ttl in ["30M", "0", "0s"] {
        server.stream(&["create", "short", "--ttl", ttl]).refused(2);
    }
    assert_eq!(server.stream(&["list", "--json"]).ok().lines().count(), 1);
    let complaint = server.stream(&["read", "v1/stream/orders"]).refused(4);
    assert!(
        complaint.contains("a stream's name is what follows /v1/stream/: 'orders'"),
        "{complaint}"
    );
}

#[test]
fn repeated_create_warns_data_is_not_stored() {
    let server = Server::start(Storage::Memory);
    let create = || server.stream(&["create", "x", "--data", "one"]);
    assert_eq!(create().err, "");
    let again = create();
    assert!(again.err.contains("--data was not stored"), "{}", again.err);
    again.ok();
    assert_eq!(server.stream(&["read", "x"]).ok(), "one");
}

#[test]
fn arguments_accept_windows_line_ends() {
    let server = Server::start(Storage::Memory);
    server.stream(&["create", "log", "--content-type", "text/plain\r"]).ok();
    let appended = server.stream(&["append", "log", "one\r\n"]);
    assert_eq!(appended.err, "");
    let appended = server.stream(&["append", "log", "two\r"]);
    assert!(appended.err.contains("ends with a carriage return"), "{}", appended.err);
    assert_eq!(server.stream(&["tail", "log\r", "-n", "2\r"]).ok(), "one\r\ntwo\r");

    let complaint = server.stream(&["tail", "log", "-n", "1\r2"]).refused(2);
    assert!(complaint.contains("invalid value '1\\r2'"), "{complaint}");
    let complaint = server
        .stream(&["create", "x", "--content-type", "text\n/plain"])
        .refused(2);
    assert!(complaint.contains("characters that cannot be sent"), "{complaint}");
}

#[test]
fn token_list_explains_disabled_auth() {
    let server = Server::start(Storage::Memory);
    let complaint = Done::of(
        weir(&["token", "--admin-url", &server.admin_url, "list"])
            .output()
            .unwrap(),
    )
    .refused(4);
    assert!(complaint.contains("it runs without authentication"), "{complaint}");
}

#[test]
fn missing_stream_is_named_once() {
    let server = Server::start(Storage::Memory);
    for args in [
        &["append", "nosuch", "x"][..],
        &["tail", "nosuch"],
        &["read", "nosuch"],
        &["close", "nosuch"],
    ] {
        let complaint = server.stream(args).refused(4);
        assert!(
            complaint.starts_with("error: The stream does not exist: 'nosuch'"),
            "{args:?}: {complaint}"
        );
        assert_eq!(complaint.matches("nosuch").count(), 1, "{args:?}: {complaint}");
    }
}

#[test]
fn proxy_variables_do_not_apply_to_loopback() {
    let server = Server::start(Storage::Memory);
    let with_proxy = |mut command: Command| {
        for name in ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"] {
            // Nothing listens there.
            command.env(name, "http://127.0.0.1:9");
        }
        Done::of(command.output().unwrap())
    };
    with_proxy(server.command(&["list"])).ok();
    with_proxy(weir(&["cluster", "--admin-url", &server.admin_url, "nodes"])).ok();
    // The `.invalid` domain never resolves, so the request must go to the proxy.
    let complaint = with_proxy(weir(&["stream", "--url", "http://weir.invalid", "list"])).refused(3);
    assert!(complaint.contains("efused"), "{complaint}");
}

#[test]
fn prefixes_and_offsets_accept_displayed_forms() {
    let server = Server::start(Storage::Memory);
    server.send("PUT", "chat/1", &[], "[1,2,3]");
    server.send("PUT", "odd/*", &[], "");
    let by_url = format!("{}/v1/stream/chat/", server.url);
    assert!(
        Done::of(weir(&["stream", "list", &by_url]).output().unwrap())
            .ok()
            .ends_with(" chat/1\n")
    );
    assert!(server.stream(&["list", "/v1/stream/chat/"]).ok().ends_with(" chat/1\n"));
    assert!(server.stream(&["list", "odd/*"]).ok().ends_with(" odd/*\n"));
    for prefix in ["chat/*", "/chat/", "v1/stream/chat/", "chat/{id}"] {
        for command in [
            &["list"][..],
            &["delete", "--yes", "--prefix"],
            &["copy", &server.url, "new", "--prefix"],
        ] {
            let refused = server.stream(&[command, &[prefix]].concat()).refused(2);
            assert!(refused.contains("'chat/'"), "{refused}");
        }
    }
    for everything in ["/", "/v1/stream/"] {
        server.stream(&["delete", "--yes", "--prefix", everything]).refused(2);
    }

    for command in ["read", "tail"] {
        assert_eq!(
            server.stream(&[command, "chat/1", "--offset", "4", "--json"]).ok(),
            "3\n"
        );
    }
    server.stream(&["fork", "chat/1", "fork", "--offset", "2"]).ok();
    server.stream(&["trim", "chat/1", "--before", "2"]).ok();
    assert_eq!(["fork", "chat/1"].map(|name| server.text(name)), ["[1]", "[2,3]"]);

    server.stream(&["create", "bytes", "--data", "a\n"]).ok();
    assert_eq!(
        server.stream(&["tail", "bytes", "--json"]).ok(),
        "{\"text\":\"a\\n\"}\n"
    );
    server.stream_with(b"\xff", &["append", "bytes"]).ok();
    assert_eq!(
        server.stream(&["read", "bytes", "--json"]).ok(),
        "{\"base64\":\"YQr/\"}\n"
    );
}
