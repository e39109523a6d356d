//! `Stream-Incarnation` and `Stream-Expected-Offset`.

use std::path::Path;
use std::thread;

use serde_json::{Value, json};
use weir_test_kit::requests::{header, send};
use weir_test_kit::server::{Server, Storage, wait_until_ready};

const INCARNATION: &str = "stream-incarnation";
const EXPECTED: &str = "stream-expected-offset";
const NEXT: &str = "stream-next-offset";
const END: &str = "weir-end-offset";
const PRODUCER: [(&str, &str); 3] = [("producer-id", "p"), ("producer-epoch", "0"), ("producer-seq", "0")];

/// Method, query and body of every kind of request. The last one deletes the stream.
const REQUESTS: [(&str, &str, &str); 12] = [
    ("HEAD", "", ""),
    ("HEAD", "?consistency=eventual", ""),
    ("GET", "", ""),
    ("GET", "?offset=-1&consistency=eventual", ""),
    ("GET", "?offset=now", ""),
    ("GET", "?offset=-1&live=long-poll", ""),
    ("GET", "?offset=now&live=long-poll", ""),
    ("GET", "?offset=-1&live=sse", ""),
    ("GET", "?offset=now&live=sse", ""),
    ("PUT", "", ""),
    ("POST", "", "7"),
    ("DELETE", "", ""),
];

fn serve(dir: &Path, args: &[&str]) -> Server {
    let server = Server::serve(dir, &[&["--groups", "2", "--long-poll-timeout", "50ms"], args].concat());
    wait_until_ready(&server.admin_url);
    server
}

fn incarnation(server: &Server, name: &str) -> String {
    header(&server.send("HEAD", name, &[], ""), INCARNATION)
}

/// Every request with `stale` gets 412 and the current incarnation, and changes nothing.
fn assert_refuses(server: &Server, name: &str, stale: &str) {
    let (current, messages) = (incarnation(server, name), server.text(name));
    let foreign_offsets = [
        ("GET", "?offset=0000000000000000_0000000000000001", ""),
        ("GET", "?offset=0000000000000000_0000000000009999&live=sse", ""),
    ];
    for (method, query, body) in REQUESTS.into_iter().chain(foreign_offsets) {
        let response = server.send(method, &format!("{name}{query}"), &[(INCARNATION, stale)], body);
        assert_eq!(response.status(), 412, "{method} {name}{query}");
        assert_eq!(header(&response, INCARNATION), current);
        assert_eq!(header(&response, "cache-control"), "no-store");
    }
    for (method, other) in [("POST", ("stream-closed", "true")), ("GET", ("if-none-match", "*"))] {
        assert_eq!(
            server.send(method, name, &[(INCARNATION, stale), other], "").status(),
            412
        );
    }
    assert_eq!(server.text(name), messages);
}

fn assert_accepts(server: &Server, name: &str, current: &str) {
    for (method, query, body) in REQUESTS {
        let response = server.send(method, &format!("{name}{query}"), &[(INCARNATION, current)], body);
        assert!(response.status().is_success(), "{method} {query}: {response:?}");
        assert_eq!(header(&response, INCARNATION), current, "{method} {query}");
    }
}

#[test]
fn recreate_changes_incarnation() {
    let home = tempfile::tempdir().unwrap();
    let server = serve(home.path(), &[]);
    let old = header(&server.send("PUT", "a", &[], "10"), INCARNATION);
    assert_accepts(&server, "a", &old);
    for (method, body, status) in [
        ("PUT", "1", 412),
        ("POST", "1", 404),
        ("DELETE", "", 404),
        ("GET", "", 404),
    ] {
        assert_eq!(
            server.send(method, "a", &[(INCARNATION, &old)], body).status(),
            status,
            "{method}"
        );
    }
    server.send("PUT", "a", &[], "10");
    assert_refuses(&server, "a", &old);
    assert_refuses(&server, "a", "never issued");
}

/// A plain restart does not change them.
#[test]
fn restore_and_forced_cluster_change_incarnations() {
    let home = tempfile::tempdir().unwrap();
    let dir = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let original = serve(dir("original").as_ref(), &[]);
    original.send("PUT", "a", &[], "10");
    // Enough forks that both groups have one.
    let forks = ["f0", "f1", "f2", "f3", "f4", "f5"].map(|name| {
        let source = ("stream-forked-from", "a");
        let own = header(&original.send("PUT", name, &[source], ""), INCARNATION);
        assert_eq!(
            original.send("PUT", name, &[source, (INCARNATION, &own)], "").status(),
            200
        );
        (name, own)
    });
    original.cluster(&["backup", &dir("backup")]).ok();
    original.send("POST", "a", &[], "20");
    let mut cached = vec![original.send("GET", "a?offset=-1", &[], "")];
    let mut assert_new = |server: &Server| {
        for old in &cached {
            let revalidated = server.send("GET", "a?offset=-1", &[("if-none-match", &header(old, "etag"))], "");
            assert_eq!(revalidated.status(), 200);
            assert_refuses(server, "a", &header(old, INCARNATION));
        }
        for (name, old) in &forks {
            assert_eq!(server.text(name), "[10]");
            assert_eq!(server.send("GET", name, &[(INCARNATION, old)], "").status(), 412);
        }
        cached.push(server.send("GET", "a?offset=-1", &[], ""));
    };
    for name in ["first", "second"] {
        original
            .cluster(&["restore", &dir("backup"), "--data-dir", &dir(name)])
            .ok();
        let mut restored = serve(dir(name).as_ref(), &[]);
        assert_eq!(restored.send("POST", "a", &[], "99").status(), 204);
        assert_new(&restored);
        restored.kill();
    }
    let force = ["--force-new-cluster", "yes"];
    let mut forced = serve(dir("second").as_ref(), &force);
    let current = incarnation(&forced, "a");
    forced.kill();
    let restarted = serve(dir("second").as_ref(), &force);
    assert_new(&restarted);
    assert_accepts(&restarted, "a", &current);
}

#[test]
fn expected_offset_admits_one_concurrent_writer() {
    let server = Server::start(Storage::Memory);
    server.send("PUT", "a", &[], "");
    let responses = thread::scope(|scope| {
        let writers = [(); 8].map(|()| scope.spawn(|| server.send("POST", "a", &[(EXPECTED, "-1")], "1")));
        writers.map(|writer| writer.join().unwrap())
    });
    let count = |status| {
        responses
            .iter()
            .filter(|response| response.status().as_u16() == status)
            .count()
    };
    assert_eq!((count(204), count(409), server.text("a").as_str()), (1, 7, "[1]"));
    let tail = header(&server.send("HEAD", "a", &[], ""), NEXT);
    assert!(responses.iter().all(|response| header(response, NEXT) == tail));

    for (method, expected, status) in [
        ("POST", "now", 400),
        ("POST", "2", 400),
        ("PUT", &tail, 400),
        ("DELETE", "-1", 409),
    ] {
        assert_eq!(
            server.send(method, "a", &[(EXPECTED, expected)], "2").status(),
            status,
            "{method} {expected}"
        );
    }
    let close = |expected| {
        server
            .send("POST", "a", &[(EXPECTED, expected), ("stream-closed", "true")], "")
            .status()
    };
    assert_eq!(["-1", &tail, &tail, "-1"].map(close), [409, 204, 204, 409]);
    let late = server.send("POST", "a", &[(EXPECTED, "-1")], "2");
    assert_eq!(header(&late, "stream-closed"), "true");
}

/// A retry is a duplicate, and an offset mismatch uses no sequence number.
#[test]
fn expected_offset_keeps_producer_deduplication() {
    let server = Server::start(Storage::Memory);
    server.send("PUT", "a", &[], "");
    let produce = |seq: &str, expected: &str, closes: &str| {
        let headers = [
            ("producer-id", "p"),
            ("producer-epoch", "0"),
            ("producer-seq", seq),
            (EXPECTED, expected),
            ("stream-closed", closes),
        ];
        server.send("POST", "a", &headers, seq)
    };
    assert_eq!(produce("0", "-1", "").status(), 200);
    assert_eq!(produce("0", "-1", "").status(), 204);
    assert_eq!(header(&produce("2", "-1", ""), "producer-expected-seq"), "1");
    let lost = produce("1", "-1", "true");
    assert_eq!(lost.status(), 409);
    assert_eq!(produce("1", &header(&lost, NEXT), "true").status(), 200);
    assert_eq!(produce("1", &header(&lost, NEXT), "true").status(), 204);
    assert_eq!(server.text("a"), "[0,1]");
}

#[test]
fn duplicate_says_where_its_append_ended() {
    let home = tempfile::tempdir().unwrap();
    let server = serve(home.path(), &[]);
    let cases = [
        ("application/json", r#"[1,{"a":2}]"#),
        ("application/json", " [ 1 ,\n\t{ \"a\" : 2 } ] \r\n"),
        ("application/json", " {\"a\": [1, 2]}\n"),
        ("application/json", r#"["é😀", "\u00e9"]"#),
        ("text/plain", " é😀\r\n"),
        ("application/octet-stream", "\0[1, 2]\u{ff}"),
    ];
    for (number, (content_type, body)) in cases.into_iter().enumerate() {
        let typed = ("content-type", content_type);
        let check = |name: &str, expected: &str| {
            let headers = [&PRODUCER[..], &[typed, (EXPECTED, expected)]].concat();
            let first = server.send("POST", name, &headers, body);
            assert_eq!(first.status(), 200, "{name}");
            assert_eq!(first.headers().get(END), None, "{name}");
            let end = header(&first, NEXT);
            assert_eq!(header(&server.send("POST", name, &headers, body), END), end, "{name}");
            let tail = header(&server.send("POST", name, &[typed], "7"), NEXT);
            let duplicate = server.send("POST", name, &headers, body);
            assert_eq!(duplicate.status(), 204, "{name}");
            assert_eq!(header(&duplicate, END), end, "{name}");
            assert_eq!(header(&duplicate, NEXT), tail, "{name}");
        };
        let [empty, filled, fork] = ["empty", "filled", "fork"].map(|kind| format!("{kind}/{number}"));
        server.send("PUT", &empty, &[typed], "");
        check(&empty, "-1");
        check(&filled, &header(&server.send("PUT", &filled, &[typed], "10"), NEXT));
        let forked = server.send("PUT", &fork, &[typed, ("stream-forked-from", &filled)], "");
        check(&fork, &header(&forked, NEXT));
    }
}

#[test]
fn end_offset_needs_expected_offset_and_body() {
    let server = Server::start(Storage::Memory);
    server.send("PUT", "a", &[], "");
    let closing = [&PRODUCER[..], &[("stream-closed", "true")]].concat();
    let conditional = [&closing[..], &[(EXPECTED, "-1")]].concat();
    let end = header(&server.send("POST", "a", &conditional, "1"), NEXT);
    assert_eq!(header(&server.send("POST", "a", &conditional, "1"), END), end);
    // The last body is longer than the stream, so it cannot be the one that was stored.
    for (headers, body) in [(&closing, "1"), (&conditional, ""), (&conditional, "1000")] {
        let duplicate = server.send("POST", "a", headers, body);
        assert_eq!(duplicate.status(), 204, "{headers:?} {body}");
        assert_eq!(duplicate.headers().get(END), None, "{headers:?} {body}");
    }
}

#[test]
fn bulk_result_has_end_offset() {
    let server = Server::start(Storage::Memory);
    server.send("PUT", "a", &[], "");
    let headers = json!({"producer-id": "p", "producer-epoch": 0, "producer-seq": 0, EXPECTED: "-1"});
    let item = json!({"stream": "a", "json": [1, "é"], "headers": headers});
    let items = json!([item, {"stream": "a", "json": 2}, item]);
    let response = send("POST", &format!("{}/v1/bulk", server.url), &[], &items.to_string());
    let text = response.text().unwrap();
    let results = Vec::from_iter(text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    let header_of = |item: usize, name: &str| results[item]["headers"][name].as_str().expect(&text);
    assert_eq!(header_of(2, END), header_of(0, NEXT));
    assert_eq!(header_of(2, NEXT), header_of(1, NEXT));
}
