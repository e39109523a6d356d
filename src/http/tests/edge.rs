//! The middleware: names, paths, methods, CORS, security headers, metrics.

use futures_util::FutureExt as _;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use weir_http::Settings;

use crate::support::{Front, fed, path};

#[tokio::test(start_paused = true)]
async fn every_response_has_cors_and_security_headers() {
    let front = Front::with(Settings {
        cors_allow_origin: "*".to_owned(),
        ..Settings::default()
    });
    front.create("s", "text/plain", "x").await;
    for (method, target) in [
        ("GET", "/v1/stream/s"),
        ("HEAD", "/v1/stream/s"),
        ("GET", "/v1/stream/missing"),
        ("GET", "/v1/stream/s?offset=now&live=long-poll"),
        ("GET", "/v1/streams"),
        ("GET", "/elsewhere"),
        ("PATCH", "/v1/stream/s"),
        ("OPTIONS", "/v1/stream/s"),
        ("GET", "/v1/stream/__ds/x"),
        ("DELETE", "/v1/stream/s"),
    ] {
        let response = front.send(method, target, &[("origin", "https://a.example")], "").await;
        assert_eq!(
            response.header("x-content-type-options"),
            "nosniff",
            "{method} {target}"
        );
        assert_eq!(response.header("cross-origin-resource-policy"), "cross-origin");
        assert_eq!(response.header("access-control-allow-origin"), "*");
        let exposed: Vec<_> = response.header("access-control-expose-headers").split(", ").collect();
        for header in [
            "etag",
            "location",
            "retry-after",
            "stream-next-offset",
            "stream-start-offset",
            "stream-cursor",
            "stream-up-to-date",
            "stream-closed",
            "stream-ttl",
            "stream-expires-at",
            "stream-sse-data-encoding",
            "producer-epoch",
            "producer-seq",
            "producer-expected-seq",
            "producer-received-seq",
            "weir-start-timeout",
            "weir-end-offset",
            "weir-problem",
        ] {
            assert!(exposed.contains(&header), "{header}");
        }
    }
}

#[tokio::test]
async fn head_names_a_missing_stream_but_no_wrong_path() {
    let front = Front::new();
    let missing = front.send("HEAD", "/v1/stream/missing", &[], "").await;
    assert_eq!(missing.header("weir-problem"), "stream-not-found");
    let wrong = front.send("HEAD", "/v2/stream/missing", &[], "").await;
    assert!(!wrong.headers.contains_key("weir-problem"));
}

#[tokio::test]
async fn preflight_allows_all_protocol_headers() {
    let front = Front::new();
    for target in ["/v1/stream/s", "/v1/stream/missing", "/v1/streams"] {
        let response = front
            .send("OPTIONS", target, &[("access-control-request-method", "PUT")], "")
            .await;
        assert_eq!(response.status, 204);
        let methods: Vec<_> = response.header("access-control-allow-methods").split(", ").collect();
        assert_eq!(methods, ["GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS"]);
        let allowed: Vec<_> = response.header("access-control-allow-headers").split(", ").collect();
        for header in [
            "content-type",
            "authorization",
            "if-none-match",
            "stream-ttl",
            "stream-expires-at",
            "stream-seq",
            "stream-closed",
            "stream-forked-from",
            "stream-fork-offset",
            "stream-fork-sub-offset",
            "producer-id",
            "producer-epoch",
            "producer-seq",
            "weir-consistency",
            "weir-start-timeout",
        ] {
            assert!(allowed.contains(&header), "{header}");
        }
        assert_eq!(response.header("access-control-max-age"), "86400");
    }
    assert_eq!(front.fake.message_count(), 0);
}

#[tokio::test]
async fn preflight_allows_custom_headers() {
    let front = Front::new();
    let asked = "content-type,sentry-trace,traceparent,x-api-key";
    let headers = [
        ("access-control-request-method", "POST"),
        ("access-control-request-headers", asked),
    ];
    let response = front.send("OPTIONS", &path("s"), &headers, "").await;
    let allowed = response.headers.get_all("access-control-allow-headers").iter();
    let allowed: Vec<_> = allowed
        .flat_map(|value| value.to_str().unwrap().split(','))
        .map(str::trim)
        .collect();
    for header in asked.split(',').chain(["producer-id"]) {
        assert!(allowed.contains(&header), "{header}");
    }
}

#[tokio::test]
async fn listed_origins_may_send_credentials() {
    let named = |origins: &str| {
        Front::with(Settings {
            cors_allow_origin: origins.to_owned(),
            ..Settings::default()
        })
    };
    let seen = async |front: &Front, origin: &str| {
        let mut response = front.send("GET", &path("s"), &[("origin", origin)], "").await;
        assert_eq!(response.header("cross-origin-resource-policy"), "same-site");
        let mut take = |name: &str| {
            response
                .headers
                .remove(name)
                .map(|value| value.to_str().unwrap().to_owned())
        };
        (
            take("access-control-allow-origin").unwrap_or_default(),
            take("access-control-allow-credentials").unwrap_or_default(),
            take("vary").unwrap_or_default(),
        )
    };
    let (one, other) = ("https://app.example", "http://localhost:3000");
    let only = named(one);
    for origin in [one, other] {
        let expected = (one.to_owned(), "true".to_owned(), String::new());
        assert_eq!(seen(&only, origin).await, expected, "{origin}");
    }
    let several = named(&format!("{one}, {other}"));
    for (origin, allowed) in [(one, one), (other, other), ("https://elsewhere.example", "")] {
        let expected = (allowed.to_owned(), "true".to_owned(), "origin".to_owned());
        assert_eq!(seen(&several, origin).await, expected, "{origin}");
    }
    let anybody = Front::new().get(&path("s")).await;
    assert_eq!(anybody.header("access-control-allow-credentials"), "");
}

#[tokio::test]
async fn invalid_names_are_refused_by_every_method() {
    let front = Front::new();
    let long = format!("/v1/stream/{}", "x".repeat(1025));
    let longer = format!("/v1/stream/{}", "x".repeat(4000));
    for (target, status, code) in [
        ("/v1/stream", 400, "invalid-name"),
        ("/v1/stream/", 400, "invalid-name"),
        ("/v1/stream//a", 400, "invalid-name"),
        ("/v1/stream/a/", 400, "invalid-name"),
        ("/v1/stream/a//b", 400, "invalid-name"),
        ("/v1/stream/.", 400, "invalid-name"),
        ("/v1/stream/a/../b", 400, "invalid-name"),
        ("/v1/stream/%2e%2e/b", 400, "invalid-name"),
        ("/v1/stream/a%00", 400, "invalid-name"),
        ("/v1/stream/a%0a", 400, "invalid-name"),
        ("/v1/stream/a%7f", 400, "invalid-name"),
        ("/v1/stream/a%c2%85", 400, "invalid-name"),
        ("/v1/stream/a%", 400, "invalid-name"),
        ("/v1/stream/a%4", 400, "invalid-name"),
        ("/v1/stream/a%zz", 400, "invalid-name"),
        ("/v1/stream/%ff", 400, "invalid-name"),
        (&long, 414, "name-too-long"),
        (&longer, 414, "name-too-long"),
        ("/", 404, "unknown-path"),
        ("/v1", 404, "unknown-path"),
        ("/v1/streamers", 404, "unknown-path"),
        ("/v1/streams/", 404, "unknown-path"),
        ("/V1/stream/a", 404, "unknown-path"),
    ] {
        for method in ["GET", "PUT", "POST", "DELETE"] {
            let response = front.send(method, target, &[("content-type", "text/plain")], "x").await;
            response.is_problem(status, code);
        }
    }
    let target = format!("/v1/stream/s?x={}", "y".repeat(8192));
    front.get(&target).await.is_problem(414, "uri-too-long");
    let longest = format!("/v1/stream/{}", "%78".repeat(1024));
    assert_eq!(front.send("PUT", &longest, &[], "").await.status, 201);
}

#[tokio::test]
async fn head_tells_a_wrong_path_from_a_missing_stream() {
    let front = Front::new();
    let missing = front.send("HEAD", "/v1/stream/s", &[], "").await;
    assert_eq!(missing.status, 404);
    assert_eq!(missing.header("content-type"), "application/problem+json");
    let elsewhere = front.send("HEAD", "/weir/v1/stream/s", &[], "").await;
    assert_eq!(elsewhere.status, 404);
    assert!(!elsewhere.headers.contains_key("content-type"));
}

#[tokio::test]
async fn control_paths_are_reserved() {
    let front = Front::new();
    for target in [
        "/v1/stream/__ds",
        "/v1/stream/__ds/",
        "/v1/stream/__ds/subscriptions/a",
        "/v1/stream/%5f_ds/x",
    ] {
        for method in ["GET", "PUT", "POST", "DELETE", "PATCH"] {
            let response = front.send(method, target, &[("content-type", "text/plain")], "x").await;
            if method == "PATCH" && target.contains('%') {
                assert_eq!(response.status, 405);
                continue;
            }
            assert_eq!(response.status, 501, "{method} {target}");
            assert_eq!(response.header("content-type"), "application/json");
            let body: serde_json::Value = serde_json::from_slice(&response.body).unwrap();
            assert_eq!(body["error"]["code"], "SUBSCRIPTIONS_NOT_SUPPORTED");
        }
    }
    front.create("__dsx", "text/plain", "").await;
    front.create("a/__ds", "text/plain", "").await;
}

#[tokio::test]
async fn other_methods_are_not_allowed() {
    let front = Front::new();
    for method in ["PATCH", "TRACE", "BREW"] {
        let response = front.send(method, &path("s"), &[], "").await;
        response.is_problem(405, "method-not-allowed");
        assert_eq!(response.header("allow"), "GET, HEAD, PUT, POST, DELETE, OPTIONS");
    }
}

#[tokio::test]
async fn request_needs_exactly_one_host() {
    let front = Front::new();
    let two = [("host", "a"), ("host", "b")];
    front
        .send("GET", &path("s"), &two, "")
        .await
        .is_problem(400, "invalid-host");
    let request = http::Request::get(path("s")).body(axum::body::Body::empty()).unwrap();
    let response = tower::ServiceExt::oneshot(front.front_end.clone(), request)
        .await
        .unwrap();
    assert_eq!(response.status(), 400);
}

#[tokio::test]
async fn requests_are_counted_by_operation_and_status() {
    let recorder = DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let front = Front::new();
    front.create("s", "text/plain", "x").await;
    for _ in 0..3 {
        front.append("s", "text/plain", "x").await;
    }
    front.get(&path("missing")).await;
    // The client leaves before the response.
    let (_sender, body) = fed();
    let abandoned = front
        .send("POST", &path("s"), &[("content-type", "text/plain")], body)
        .now_or_never();
    assert!(abandoned.is_none());
    // Nothing serves subscriptions here.
    for (method, target) in [("PUT", "x"), ("GET", "x"), ("POST", "x/claim"), ("DELETE", "x")] {
        let target = path(&format!("__ds/subscriptions/{target}"));
        front.send(method, &target, &[], "").await;
    }
    let mut seen: Vec<(String, u64)> = snapshotter
        .snapshot()
        .into_vec()
        .into_iter()
        .filter(|(key, ..)| key.key().name() == "weir_http_requests_total")
        .map(|(key, _, _, value)| {
            let labels: Vec<_> = key.key().labels().map(|label| label.value().to_owned()).collect();
            let DebugValue::Counter(count) = value else {
                panic!("{value:?}")
            };
            (labels.join(" "), count)
        })
        .collect();
    seen.sort();
    let expected = [
        ("append 204", 3),
        ("append 499", 1),
        ("create 201", 1),
        ("other 501", 4),
        ("read 404", 1),
    ];
    assert_eq!(seen, expected.map(|(labels, count)| (labels.to_owned(), count)));
}
