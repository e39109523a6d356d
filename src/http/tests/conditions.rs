//! Conditions on writes: enforced or refused.

use serde_json::Value;
use weir_http::Settings;

use crate::support::{Front, path};

const TEXT: (&str, &str) = ("content-type", "text/plain");

#[tokio::test]
async fn write_with_unsupported_condition_is_refused() {
    let front = Front::new();
    let created = front.create("s", "text/plain", "first").await;
    let tag = front.get(&path("s")).await.header("etag").to_owned();
    assert_eq!(created.status, 201);
    for condition in [
        ("if-match", "\"of-before\""),
        ("if-match", tag.as_str()),
        ("if-none-match", tag.as_str()),
        ("if-unmodified-since", "Sat, 29 Oct 1994 19:43:31 GMT"),
        ("content-range", "bytes 0-4/10"),
        ("if", "(<urn:uuid:1>)"),
    ] {
        for method in ["PUT", "POST", "DELETE"] {
            let response = front.send(method, &path("s"), &[TEXT, condition], "lost").await;
            response.is_problem(400, "unsupported-condition");
            assert!(response.text().contains(condition.0), "{}", response.text());
        }
    }
    for (method, condition) in [
        ("PUT", "if-match"),
        ("POST", "if-none-match"),
        ("DELETE", "if-none-match"),
    ] {
        let response = front.send(method, &path("s"), &[TEXT, (condition, "*")], "lost").await;
        response.is_problem(400, "unsupported-condition");
    }
    assert_eq!(front.get(&path("s")).await.text(), "first");
}

#[tokio::test]
async fn create_can_require_new_stream() {
    let front = Front::new();
    let new = [TEXT, ("if-none-match", "*")];
    assert_eq!(front.send("PUT", &path("s"), &new, "first").await.status, 201);
    front
        .send("PUT", &path("s"), &new, "first")
        .await
        .is_problem(412, "precondition-failed");
    let other = [("content-type", "text/html"), ("if-none-match", "*")];
    front
        .send("PUT", &path("s"), &other, "")
        .await
        .is_problem(412, "precondition-failed");
    assert_eq!(front.send("PUT", &path("s"), &[TEXT], "").await.status, 200);
    assert_eq!(front.get(&path("s")).await.text(), "first");
}

#[tokio::test]
async fn append_and_delete_can_require_existing_stream() {
    let front = Front::new();
    let there = [TEXT, ("if-match", "*")];
    for method in ["POST", "DELETE"] {
        let response = front.send(method, &path("s"), &there, "x").await;
        response.is_problem(404, "stream-not-found");
    }
    front.create("s", "text/plain", "").await;
    for method in ["POST", "DELETE"] {
        assert_eq!(front.send(method, &path("s"), &there, "x").await.status, 204);
    }
}

#[tokio::test]
async fn subscriptions_support_same_conditions() {
    let front = Front::with_subscriptions(Settings::default());
    let body = r#"{"type": "pull-wake", "pattern": "a/*", "wake_stream": "w", "streams": ["x"]}"#;
    let send = async |method: &str, rest: &str, name: &str, value: &str| {
        let path = format!("/v1/stream/__ds/subscriptions/{rest}");
        let response = front.send(method, &path, &[(name, value)], body).await;
        let refused: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let code = refused["error"]["code"].as_str().unwrap_or_default().to_owned();
        (response.status.as_u16(), code)
    };
    let code = |status, code: &str| (status, code.to_owned());
    for (method, rest) in [
        ("PUT", "s"),
        ("DELETE", "s"),
        ("POST", "s/streams"),
        ("DELETE", "s/streams/x"),
    ] {
        for (name, value) in [
            ("if-match", "\"old\""),
            ("if-none-match", "\"old\""),
            ("content-range", "bytes 0-1/2"),
        ] {
            let refused = send(method, rest, name, value).await;
            assert_eq!(refused, code(400, "UNSUPPORTED_CONDITION"), "{method} {rest} {name}");
        }
    }
    for (method, rest, name, expected) in [
        ("PUT", "s", "if-none-match", code(412, "PRECONDITION_FAILED")),
        ("PUT", "none", "if-none-match", code(201, "")),
        ("DELETE", "s", "if-match", code(204, "")),
        ("DELETE", "none", "if-match", code(404, "SUBSCRIPTION_NOT_FOUND")),
        ("DELETE", "none", "x-other", code(204, "")),
        ("POST", "s/streams", "if-match", code(204, "")),
    ] {
        assert_eq!(send(method, rest, name, "*").await, expected, "{method} {rest} {name}");
    }
}

/// `If-Modified-Since` applies to reads only, so writes must ignore it (RFC 9110 section 13.1.3).
#[tokio::test]
async fn write_ignores_if_modified_since() {
    let front = Front::new();
    let since = [TEXT, ("if-modified-since", "Sat, 29 Oct 1994 19:43:31 GMT")];
    assert_eq!(front.send("PUT", &path("s"), &since, "x").await.status, 201);
}
