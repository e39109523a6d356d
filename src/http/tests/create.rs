//! PUT: streams and forks.

use std::sync::atomic::Ordering;

use weir_http::Settings;
use weir_protocol::{Lifetime, Offset, StreamName, Timestamp};

use crate::support::{Front, offset, path};

const TEXT: (&str, &str) = ("content-type", "text/plain");
const CLOSED: (&str, &str) = ("stream-closed", "true");

#[tokio::test]
async fn create_returns_201_with_location() {
    let front = Front::new();
    let response = front.create("a/b", "text/plain; charset=utf-8", "hello").await;
    assert_eq!(response.header("location"), "http://weir.test:4437/v1/stream/a/b");
    assert_eq!(response.header("content-type"), "text/plain; charset=utf-8");
    assert_eq!(response.header("stream-next-offset"), offset(5));
    assert_eq!(response.header("stream-closed"), "");
    assert_eq!(response.header("cache-control"), "no-store");

    let again = front.send("PUT", &path("a/b"), &[TEXT], "ignored").await;
    assert_eq!(again.status, 200);
    assert_eq!(again.header("location"), "");
    assert_eq!(again.header("stream-next-offset"), offset(5));
    let other = front
        .send("PUT", &path("a/b"), &[("content-type", "text/html")], "")
        .await;
    other.is_problem(409, "stream-exists");
    assert_eq!(front.get(&path("a/b")).await.text(), "hello");
}

#[tokio::test]
async fn location_uses_url_seen_by_client() {
    let front = Front::new();
    let proxied = [("host", "weir.example"), ("x-forwarded-proto", "HTTPS")];
    let response = front.send("PUT", &path("a%20%c3%a9%2Fb"), &proxied, "").await;
    assert_eq!(
        response.header("location"),
        "https://weir.example/v1/stream/a%20%C3%A9/b"
    );
    let response = front.send("PUT", &path("odd"), &[("host", "a b")], "").await;
    assert_eq!(response.header("location"), "/v1/stream/odd");
}

#[tokio::test]
async fn location_uses_https_on_tls_server() {
    let host = ("host", "weir.example:4437");
    for (is_encrypted, headers, scheme) in [
        (true, vec![host], "https"),
        (false, vec![host], "http"),
        // A proxy's header takes precedence.
        (true, vec![host, ("x-forwarded-proto", "http")], "http"),
        (false, vec![host, ("x-forwarded-proto", "https")], "https"),
    ] {
        let front = Front::with(Settings {
            is_encrypted,
            ..Settings::default()
        });
        let response = front.send("PUT", &path("s"), &headers, "").await;
        assert_eq!(
            response.header("location"),
            format!("{scheme}://weir.example:4437/v1/stream/s")
        );
    }
}

#[tokio::test]
async fn proxy_path_prefix_is_optional_in_requests() {
    let front = Front::with(Settings {
        public_url: "https://example.org/team/ds/".to_owned(),
        ..Settings::default()
    });
    let source = front.create("a", "text/plain", "x").await;
    assert_eq!(source.header("location"), "https://example.org/team/ds/v1/stream/a");
    for (name, from) in [("b", "/team/ds/v1/stream/a"), ("c", "/v1/stream/a"), ("d", "a")] {
        let fork = front
            .send("PUT", &path(name), &[("stream-forked-from", from)], "")
            .await;
        assert_eq!(fork.status, 201, "{from}");
        // With and without the proxy's path.
        for target in [path(name), format!("/team/ds{}", path(name))] {
            assert_eq!(front.get(&target).await.text(), "x", "{target}");
        }
    }
    let appended = front
        .send("POST", "/team/ds/v1/stream/a", &[("content-type", "text/plain")], "y")
        .await;
    assert_eq!(appended.status, 204);
    // Nothing serves subscriptions here, and the list's response reports that.
    for (target, status) in [
        ("/v1/streams", 200),
        ("/v1/stream/__ds/x", 501),
        ("/v1/subscriptions", 501),
    ] {
        for target in [target.to_owned(), format!("/team/ds{target}")] {
            assert_eq!(front.get(&target).await.status, status, "{target}");
        }
    }
}

#[tokio::test]
async fn content_type_defaults_to_octet_stream() {
    let front = Front::new();
    let response = front.send("PUT", &path("s"), &[], "x").await;
    assert_eq!(response.status, 201);
    assert_eq!(response.header("content-type"), "application/octet-stream");
    let response = front.send("PUT", &path("e"), &[("content-type", "")], "").await;
    assert_eq!(response.header("content-type"), "application/octet-stream");
}

#[tokio::test]
async fn create_closed_stream() {
    let front = Front::new();
    let response = front.send("PUT", &path("s"), &[TEXT, CLOSED], "all").await;
    assert_eq!(
        (response.status.as_u16(), response.header("stream-closed")),
        (201, "true")
    );
    let again = front.send("PUT", &path("s"), &[TEXT, CLOSED], "").await;
    assert_eq!((again.status.as_u16(), again.header("stream-closed")), (200, "true"));
    front
        .send("PUT", &path("s"), &[TEXT], "")
        .await
        .is_problem(409, "stream-exists");
    let read = front.get(&path("s")).await;
    assert_eq!((read.text(), read.header("stream-closed")), ("all", "true"));
}

#[tokio::test]
async fn json_create_splits_body_and_allows_no_messages() {
    let front = Front::new();
    assert_eq!(
        front
            .create("none", "application/json", "[]")
            .await
            .header("stream-next-offset"),
        offset(0)
    );
    front.create("two", "application/json", "[1, 2]").await;
    assert_eq!(front.get(&path("two")).await.text(), "[1,2]");
    assert_eq!(front.fake.message_count(), 2);
}

#[tokio::test]
async fn create_passes_lifetime_to_store() {
    let front = Front::new();
    let noon = Timestamp::parse_rfc3339("2030-01-01T12:00:00Z").unwrap();
    let rows = [
        (None, Lifetime::Forever),
        (Some(("stream-ttl", "0")), Lifetime::Ttl(0)),
        (Some(("stream-ttl", "3600")), Lifetime::Ttl(3600)),
        (
            Some(("stream-expires-at", "2030-01-01T13:00:00+01:00")),
            Lifetime::ExpiresAt(noon),
        ),
    ];
    for (at, (header, lifetime)) in rows.into_iter().enumerate() {
        let response = front.send("PUT", &path(&at.to_string()), header.as_slice(), "").await;
        assert_eq!(response.status, 201);
        let create = front.fake.last_create.lock().take().unwrap();
        assert_eq!(create.lifetime, lifetime);
    }
}

#[tokio::test]
async fn fork_request_follows_headers() {
    let front = Front::new();
    front.create("a%20b", "text/plain", "hello").await;
    let at = offset(2);
    let headers = [
        ("stream-forked-from", "/v1/stream/a%20b"),
        ("stream-fork-offset", &at),
        ("stream-fork-sub-offset", "3"),
        TEXT,
        ("stream-ttl", "9"),
    ];
    let response = front.send("PUT", &path("fork"), &headers, "own").await;
    assert_eq!(response.status, 201);
    let create = front.fake.last_create.lock().take().unwrap();
    let fork = create.fork.unwrap();
    assert_eq!(fork.source, StreamName::new("a b").unwrap());
    assert_eq!(fork.offset, Offset::new(2));
    assert_eq!(fork.sub_offset, 3);
    assert_eq!(create.lifetime, Lifetime::Ttl(9));
    assert_eq!(&create.payload.bytes()[..], b"own");

    for (header, expected) in [(Some("-1"), Some(Offset::ZERO)), (None, None)] {
        let mut headers = vec![("stream-forked-from", "a%20b"), ("stream-fork-sub-offset", "0")];
        headers.extend(header.map(|offset| ("stream-fork-offset", offset)));
        front.send("PUT", &path("again"), &headers, "").await;
        let create = front.fake.last_create.lock().take().unwrap();
        assert_eq!(create.fork.unwrap().offset, expected);
        assert_eq!(create.content_type, None);
    }
}

#[tokio::test]
async fn fork_from_full_url_gets_hint() {
    let front = Front::new();
    let source = front.create("a", "text/plain", "x").await;
    let from = ("stream-forked-from", source.header("location"));
    let response = front.send("PUT", &path("fork"), &[from], "").await;
    response.is_problem(400, "invalid-fork");
    assert!(
        response.text().contains("only the path of the stream's URL"),
        "{response:?}"
    );
}

#[tokio::test]
async fn fork_without_type_frames_body_as_source() {
    let front = Front::new();
    front.create("source", "application/json", "[1]").await;
    let from = ("stream-forked-from", "/v1/stream/source");
    let response = front.send("PUT", &path("fork"), &[from], "[2, 3]").await;
    assert_eq!(
        (response.status.as_u16(), response.header("content-type")),
        (201, "application/json")
    );
    assert_eq!(front.get(&path("fork")).await.text(), "[1,2,3]");
    front
        .send("PUT", &path("bad"), &[from], "{")
        .await
        .is_problem(400, "invalid-json");
    let missing = [("stream-forked-from", "/v1/stream/missing")];
    front
        .send("PUT", &path("lost"), &missing, "x")
        .await
        .is_problem(404, "fork-source-not-found");
    front
        .send("PUT", &path("lost"), &missing, "")
        .await
        .is_problem(404, "fork-source-not-found");

    front.send("DELETE", &path("source"), &[], "").await;
    front
        .send("PUT", &path("late"), &[from], "1")
        .await
        .is_problem(409, "fork-source-gone");
    let confirmed = front.send("PUT", &path("fork"), &[from], "[2, 3]").await;
    assert_eq!(confirmed.status, 200);
}

#[tokio::test]
async fn name_conflict_precedes_invalid_body() {
    let front = Front::new();
    let json = [("content-type", "application/json")];
    front.create("text", "text/plain", "").await;
    front.create("gone", "application/json", "").await;
    let from = ("stream-forked-from", "/v1/stream/gone");
    front.send("PUT", &path("fork"), &[from], "").await;
    front.send("DELETE", &path("gone"), &[], "").await;
    let put = async |name| front.send("PUT", &path(name), &json, "{").await;
    put("text").await.is_problem(409, "stream-exists");
    put("gone").await.is_problem(409, "name-held");
    put("fork").await.is_problem(400, "invalid-json");
    put("new").await.is_problem(400, "invalid-json");
    assert_eq!(front.send("HEAD", &path("new"), &[], "").await.status, 404);
}

#[tokio::test]
async fn invalid_create_is_refused_and_stores_nothing() {
    let front = Front::new();
    front.create("source", "text/plain", "hello").await;
    let writes = front.fake.writes.load(Ordering::Relaxed);
    let from = ("stream-forked-from", "/v1/stream/source");
    let at = offset(0);
    let beyond = offset(6);
    type Row<'a> = (&'a [(&'a str, &'a str)], &'a str, u16, &'a str);
    let rows: &[Row<'_>] = &[
        (&[("content-type", "nonsense")], "", 400, "invalid-content-type"),
        (&[("content-type", "application/json")], "{\"a\":", 400, "invalid-json"),
        (
            &[("content-encoding", "zstd")],
            "x",
            415,
            "unsupported-content-encoding",
        ),
        (&[("stream-ttl", "")], "", 400, "invalid-lifetime"),
        (&[("stream-ttl", "+1")], "", 400, "invalid-lifetime"),
        (&[("stream-ttl", "-1")], "", 400, "invalid-lifetime"),
        (&[("stream-ttl", "01")], "", 400, "invalid-lifetime"),
        (&[("stream-ttl", "1.5")], "", 400, "invalid-lifetime"),
        (&[("stream-ttl", "1e3")], "", 400, "invalid-lifetime"),
        (&[("stream-ttl", "99999999999999999999")], "", 400, "invalid-lifetime"),
        (&[("stream-expires-at", "tomorrow")], "", 400, "invalid-lifetime"),
        (
            &[("stream-ttl", "1"), ("stream-expires-at", "2030-01-01T00:00:00Z")],
            "",
            400,
            "invalid-lifetime",
        ),
        (&[("stream-ttl", "1"), ("stream-ttl", "1")], "", 400, "invalid-header"),
        (&[("stream-fork-offset", &at)], "", 400, "invalid-fork"),
        (&[("stream-fork-sub-offset", "0")], "", 400, "invalid-fork"),
        (&[from, ("stream-fork-sub-offset", "1")], "", 400, "invalid-fork"),
        (
            &[from, ("stream-fork-offset", &at), ("stream-fork-sub-offset", "-1")],
            "",
            400,
            "invalid-fork",
        ),
        (
            &[from, ("stream-fork-offset", &at), ("stream-fork-sub-offset", "01")],
            "",
            400,
            "invalid-fork",
        ),
        (
            &[from, ("stream-fork-offset", &at), ("stream-fork-sub-offset", "")],
            "",
            400,
            "invalid-fork",
        ),
        (&[from, ("stream-fork-offset", "now")], "", 400, "invalid-fork"),
        (&[from, ("stream-fork-offset", "5")], "", 400, "invalid-fork"),
        (
            &[from, ("stream-fork-offset", &beyond)],
            "",
            400,
            "fork-offset-beyond-tail",
        ),
        (
            &[from, ("content-type", "text/html")],
            "",
            409,
            "fork-content-type-mismatch",
        ),
        (&[("stream-forked-from", "/v1/stream/../x")], "", 400, "invalid-fork"),
        (&[("stream-forked-from", "/v1/stream/__ds/x")], "", 400, "invalid-fork"),
        (&[("stream-forked-from", "")], "", 400, "invalid-fork"),
    ];
    for (headers, body, status, code) in rows {
        let response = front.send("PUT", &path("s"), headers, (*body).to_owned()).await;
        response.is_problem(*status, code);
    }
    assert_eq!(front.fake.writes.load(Ordering::Relaxed), writes);
    assert_eq!(front.send("HEAD", &path("s"), &[], "").await.status, 404);
}
