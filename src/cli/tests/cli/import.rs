//! The route of imports: its headers, statuses and permissions. The storage's tests have the rules.

use reqwest::blocking::Response;
use weir_protocol::Offset;
use weir_test_kit::requests::header;
use weir_test_kit::server::Server;

use crate::logins::{OPERATOR, client, create, token_file};

const ID: (&str, &str) = ("weir-import-id", "id");
const LAST: (&str, &str) = ("weir-import-last", "true");

fn start(home: &std::path::Path) -> Server {
    let file = token_file(home);
    let auth = ["--auth", "on", "--auth-token-file", file.to_str().unwrap()];
    Server::start_in(&home.join("data"), &[&auth[..], &["--stream-roots", "root"]].concat())
}

fn send(method: &str, url: &str, token: &str, headers: &[(&str, &str)], body: &'static str) -> Response {
    let mut request = client().request(method.parse().unwrap(), url).bearer_auth(token);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request
        .header("content-type", "application/json")
        .body(body)
        .send()
        .unwrap()
}

#[test]
fn parts_become_one_stream_with_their_settings() {
    let home = tempfile::tempdir().unwrap();
    let server = start(home.path());
    let offset = |position| Offset::new(position).unwrap().with_tag(Some(77)).to_string();
    let [history, start, middle] = [0, 100, 104].map(offset);
    let settings = [
        ("stream-ttl", "600"),
        ("weir-retain-bytes", "9000"),
        ("weir-writer-timeout", "500"),
    ];
    let import = |more: &[(&str, &str)], body| {
        let headers = [
            &[ID, ("weir-import-start", &start), ("weir-import-history", &history)],
            &settings[..],
            more,
        ]
        .concat();
        send(
            "POST",
            &format!("{}/v1/import/a%20b", server.url),
            OPERATOR,
            &headers,
            body,
        )
    };
    let stream = |method| send(method, &format!("{}/v1/stream/a%20b", server.url), OPERATOR, &[], "");

    for _ in 0..2 {
        let first = import(&[], "[1,2]");
        assert_eq!(first.status(), 202);
        assert_eq!(header(&first, "stream-next-offset"), middle);
    }
    assert_eq!(stream("GET").status(), 404);
    let create = stream("PUT");
    assert_eq!(create.status(), 503);
    assert!(create.text().unwrap().contains("being restored"));

    let last = [
        LAST,
        ("weir-import-offset", &middle),
        ("weir-snapshot", "true"),
        ("stream-closed", "true"),
    ];
    let finished = import(&last, "3");
    assert_eq!(finished.status(), 200);
    assert_eq!(import(&last, "3").status(), 412);
    assert_eq!(import(&[], "[1,2]").status(), 412);
    assert_eq!(stream("GET").text().unwrap(), "[1,2,3]");
    let head = stream("HEAD");
    for (name, value) in settings.into_iter().chain([
        ("stream-closed", "true"),
        ("stream-earliest-offset", &start),
        ("stream-snapshot-offset", &middle),
        ("stream-incarnation", &header(&finished, "stream-incarnation")),
    ]) {
        assert_eq!(header(&head, name), value, "{name}");
    }
}

#[test]
fn refused_and_cancelled_parts_leave_the_name_free() {
    let home = tempfile::tempdir().unwrap();
    let server = start(home.path());
    let url = format!("{}/v1/import/a", server.url);
    for (name, grant) in [("creator", "create:a"), ("writer", "append:a"), ("neighbour", "all:b")] {
        let token = create(&server.admin_url, name, grant);
        for port in [&server.url, &server.admin_url] {
            for method in ["POST", "DELETE"] {
                let response = send(method, &format!("{port}/v1/import/a"), &token, &[ID], "");
                assert_eq!(response.status(), 403, "{method} {grant}");
            }
        }
    }
    for (headers, body) in [
        (vec![LAST], "1"),
        (vec![ID], "[1,"),
        (vec![ID, ("weir-import-start", "7")], "1"),
        (vec![ID, ("weir-import-last", "yes")], "1"),
        (vec![ID, ("stream-closed", "true")], "1"),
        (vec![ID, ("weir-snapshot", "true")], ""),
        (vec![ID, ("stream-expected-offset", "-1")], "1"),
        (vec![ID, ("stream-forked-from", "b")], "1"),
    ] {
        assert_eq!(
            send("POST", &url, OPERATOR, &headers, body).status(),
            400,
            "{headers:?}"
        );
    }
    for name in ["", "__ds/a", "root/__ds/a"] {
        let response = send(
            "POST",
            &format!("{}/v1/import/{name}", server.url),
            OPERATOR,
            &[ID],
            "1",
        );
        assert_eq!(response.status(), 400, "{name}");
    }
    let stream = |method| send(method, &format!("{}/v1/stream/a", server.url), OPERATOR, &[], "").status();
    assert_eq!([stream("PUT"), stream("DELETE")], [201, 204]);

    assert_eq!(send("POST", &url, OPERATOR, &[ID], "1").status(), 202);
    assert_eq!(send("DELETE", &url, OPERATOR, &[ID], "").status(), 204);
    assert_eq!(stream("PUT"), 201);
}
