//! Control paths authenticate, then admit, then parse.

use std::sync::Arc;

use axum::body::Body;
use serde_json::json;
use tokio::sync::watch;
use weir_auth::{Limiter, Limits};
use weir_http::{Logins, Settings};

use crate::logins::{bearer, policy};
use crate::support::{Answer, Front, fed};

const SUBSCRIPTIONS: &str = "/v1/stream/__ds/subscriptions";

fn limited(limits: Limits) -> Front {
    let mut front = Front::with_subscriptions(Settings::default());
    let policies = watch::channel(Arc::new(policy(&["all:a", "all:a"]))).1;
    front.front_end = front.front_end.with_logins(Logins {
        policies,
        limiter: Limiter::new(limits),
    });
    front
}

/// A valid body for the path.
fn body(path: &str) -> String {
    let body = match path.split_once('/') {
        None => json!({"type": "pull-wake", "streams": ["a/x"], "wake_stream": "a/wakes"}),
        Some((_, "streams")) => json!({"streams": ["a/x"]}),
        Some((_, "claim")) => json!({"worker": "me"}),
        Some(_) => json!({"wake_id": "1", "generation": 1}),
    };
    format!("{:500}", body.to_string())
}

async fn send(front: &Front, path: &str, authorization: &str, body: impl Into<Body>) -> Answer {
    let method = if path.contains('/') { "POST" } else { "PUT" };
    front
        .send(
            method,
            &format!("{SUBSCRIPTIONS}/{path}"),
            &[("authorization", authorization)],
            body,
        )
        .await
}

/// Sends a request whose body never arrives.
async fn send_head(front: &Front, path: &str, authorization: &str) -> Answer {
    let (_sender, body) = fed();
    send(front, path, authorization, body).await
}

#[tokio::test(start_paused = true)]
async fn unauthenticated_request_refused_before_body() {
    let guarded = limited(Limits::default());
    for path in ["b", "b/streams", "b/claim"] {
        assert_eq!(send_head(&guarded, path, "Bearer forged").await.status, 401);
        assert_eq!(send_head(&guarded, path, &bearer(0)).await.status, 403);
    }
    for front in [guarded, Front::with_subscriptions(Settings::default())] {
        for path in ["a/ack", "a/callback", "a/release"] {
            let refused = send_head(&front, path, "Bearer forged").await;
            assert_eq!(refused.status, 401);
            assert!(refused.text().contains("TOKEN_INVALID"));
            assert!(refused.header("www-authenticate").contains("invalid_token"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn bodies_and_responses_count_against_byte_limit() {
    let limits = Limits {
        bytes: 1,
        ..Limits::default()
    };
    for path in ["a", "a/streams", "a/claim", "a/ack", "a/callback", "a/release"] {
        let front = limited(limits);
        assert!(send(&front, path, &bearer(0), body(path)).await.status.is_success());
        let refused = send_head(&front, path, &bearer(0)).await;
        assert!(refused.text().contains("LIMIT_REACHED"), "{path}: {refused:?}");
        assert!(refused.header("retry-after").parse::<u32>().unwrap() > 100);
        assert_eq!(send(&front, "a", &bearer(1), body("a")).await.status, 201);
    }
    for target in ["/v1/streams", SUBSCRIPTIONS, &format!("{SUBSCRIPTIONS}/a")] {
        let front = limited(limits);
        for status in [200, 429] {
            let response = front.send("GET", target, &[("authorization", &bearer(0))], "").await;
            assert_eq!(response.status, status, "{target}");
        }
    }
}

#[tokio::test]
async fn subscriptions_count_as_creates() {
    let front = limited(Limits {
        creates: 1,
        ..Limits::default()
    });
    // The last use may overdraw the limit.
    for _ in 0..2 {
        send(&front, "a", &bearer(0), body("a")).await;
    }
    assert_eq!(send(&front, "a", &bearer(0), body("a")).await.status, 429);
    assert_eq!(send(&front, "a", &bearer(1), body("a")).await.status, 201);
}

#[tokio::test]
async fn workers_are_rate_limited_by_owner() {
    let front = limited(Limits {
        requests: 1,
        ..Limits::default()
    });
    for (path, token, first) in [
        ("a/ack", "Bearer forged", 401),
        ("a/ack", "Bearer wake", 200),
        ("b/ack", "Bearer wake", 200),
    ] {
        assert_eq!(send(&front, path, token, body(path)).await.status, first);
        let mut attempts = 0..10_000;
        while send(&front, path, token, body(path)).await.status != 429 {
            attempts.next().expect("the limit is never reached");
        }
    }
    assert_eq!(front.get("/v1/stream/__ds/jwks.json").await.status, 200);
}

#[tokio::test]
async fn unsent_lists_count_against_memory_budget() {
    let front = Front::with_subscriptions(Settings {
        max_inflight_answer_bytes: 40_000,
        max_read_bytes: 1000,
        ..Settings::default()
    });
    for number in 0..30 {
        front.create(&format!("{number:01000}"), "text/plain", "").await;
    }
    let unsent = front.start("GET", "/v1/streams", &[], "").await;
    front.get("/v1/streams").await.is_problem(429, "overloaded");
    drop(unsent);
    assert_eq!(front.get("/v1/streams").await.status, 200);
}

#[tokio::test]
async fn slash_in_id_gets_hint() {
    let refused = Front::with_subscriptions(Settings::default())
        .get(&format!("{SUBSCRIPTIONS}/acme/audit"))
        .await;
    assert!(refused.status == 404 && refused.text().contains("%2F"), "{refused:?}");
}
