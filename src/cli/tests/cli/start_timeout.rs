//! `Weir-Start-Timeout` and `--start-timeout`.

use serde_json::json;
use weir_test_kit::requests::{header, send};
use weir_test_kit::server::{Server, Storage};
use weir_test_kit::wait::eventually;

const START: &str = "weir-start-timeout";
const WRITER: &str = "weir-writer-timeout";

#[test]
fn stream_waits_for_first_append() {
    let server = Server::start_with(Storage::Memory, &["--groups", "1"]);
    let is_abandoned = |name: &str| {
        let head = server.send("HEAD", name, &[], "");
        head.headers().contains_key("weir-abandoned")
    };
    let created = server.send("PUT", "request", &[(WRITER, "1"), (START, "3600")], "");
    assert_eq!(created.status(), 201);
    assert_eq!(header(&created, START), "3600");
    let timeouts = ["--writer-timeout", "1", "--start-timeout", "1h"];
    let create = ["create", "command", "--content-type", "application/json"];
    server.stream(&[create, timeouts].concat()).ok();

    let repeated = server.send("PUT", "request", &[(WRITER, "1"), (START, "1")], "");
    assert_eq!(repeated.status(), 200);
    assert_eq!(header(&repeated, START), "1");
    let repeated = server.send("PUT", "request", &[(WRITER, "1")], "");
    assert_eq!(repeated.status(), 200);
    assert_eq!(repeated.headers().get(START), None);

    // This stream is the youngest of the group, so the others have outlived their writer timeouts when it closes.
    server.send("PUT", "unclaimed", &[(WRITER, "1"), (START, "2")], "");
    eventually("the start timeout passes", || is_abandoned("unclaimed"));
    for name in ["request", "command"] {
        assert_eq!(server.send("POST", name, &[], "1").status(), 204, "{name}");
    }
    for name in ["request", "command"] {
        eventually("the writer timeout passes", || is_abandoned(name));
    }
}

#[test]
fn misplaced_or_invalid_header_is_refused() {
    let server = Server::start(Storage::Memory);
    let writer = (WRITER, "3600");
    let start = (START, "7200");
    assert_eq!(server.send("PUT", "a", &[writer, start], "1").status(), 201);
    let bulk = json!([{"stream": "a", "json": 2, "headers": {START: 7200}}]).to_string();
    let import = [writer, start, ("weir-import-id", "id"), ("weir-import-last", "true")];
    let trim = [start, ("weir-trim-before", "now")];
    for (method, path, headers, body, reason) in [
        ("PUT", "stream/b", &[start][..], "", "needs Weir-Writer-Timeout"),
        ("PUT", "stream/b", &[writer, (START, "0")], "", "positive integer"),
        ("PUT", "stream/b", &[writer, (START, "5s")], "", "positive integer"),
        ("PUT", "stream/b", &[writer, start, start], "", "more than once"),
        ("POST", "stream/a", &[writer, start], "2", "only a PUT"),
        (
            "POST",
            "stream/a",
            &[start, ("weir-keep-alive", "true")],
            "",
            "only a PUT",
        ),
        ("POST", "stream/a", &trim, "", "only a PUT"),
        ("POST", "import/b", &import, "2", "an import does not support"),
        ("POST", "bulk", &[], bulk.as_str(), "an item cannot have"),
    ] {
        let response = send(method, &format!("{}/v1/{path}", server.url), headers, body);
        assert_eq!(response.status(), 400, "{path} {headers:?}");
        let problem = response.text().unwrap();
        assert!(problem.contains(reason), "{problem}");
        assert!(problem.to_lowercase().contains(START), "{problem}");
    }
    assert_eq!(server.text("a"), "[1]");
    assert_eq!(server.send("HEAD", "b", &[], "").status(), 404);
}
