//! Responses of many chunks.

use std::sync::Arc;

use axum::body::Body;
use http::{Request, Version};
use http_body_util::BodyExt as _;
use tower::ServiceExt as _;
use weir_http::{Compat, ResponseLimit, Settings};
use weir_protocol::{Fault, Offset, ReadError};

use crate::logins::{bearer, guarded};
use crate::support::{Front, offset, path};

const JSON: &str = "application/json";
const TEXT: &str = "text/plain";
const MIB: usize = 1 << 20;

async fn fill(front: &Front, messages: usize, bytes: usize) {
    front.create("s", TEXT, "").await;
    for _ in 0..messages {
        front.append("s", TEXT, &"x".repeat(bytes)).await;
    }
}

#[tokio::test]
async fn response_excludes_later_appends() {
    for live in ["false", "long-poll"] {
        let front = Front::long(Compat::Off);
        let messages: Vec<_> = (0..600).map(|number| format!("\"{number:10000}\"")).collect();
        let all = format!("[{}]", messages.join(","));
        front.create("s", JSON, &all).await;
        let target = format!("{}?offset=-1&live={live}", path("s"));
        let (head, body) = front.start("GET", &target, &[], "").await.into_parts();
        assert_eq!(head.headers["content-length"], all.len().to_string());
        assert_eq!(head.headers["stream-up-to-date"], "true");
        let known = [("if-none-match", head.headers["etag"].to_str().unwrap())];
        assert_eq!(front.start("GET", &target, &known, "").await.status(), 304);
        front.append("s", JSON, "1").await;
        assert_eq!(front.start("GET", &target, &known, "").await.status(), 200);
        assert!(body.collect().await.unwrap().to_bytes() == all);
    }
}

#[tokio::test]
async fn response_ends_at_last_message_within_limit() {
    for (front, mib) in [
        (Front::new(), 3),
        (Front::long(Compat::Off), 63),
        (Front::long(Compat::Reference), 66),
    ] {
        fill(&front, 22, 3 * MIB).await;
        front.close("s").await;
        let response = front.get(&path("s")).await;
        assert_eq!(response.body.len(), mib * MIB);
        assert_eq!(response.header("stream-next-offset"), offset((mib * MIB) as u64));
        assert_eq!(response.header("stream-closed") == "true", mib == 66);
    }
}

#[tokio::test]
async fn json_messages_are_counted_only_beyond_max_read_bytes() {
    for (max_read_bytes, messages) in [(1000, 100_000), (210_001, 105_000)] {
        let front = Front::with(Settings {
            max_read_bytes,
            response_limit: ResponseLimit::Auto,
            ..Settings::default()
        });
        front.create("s", JSON, &format!("[{}1]", "1,".repeat(110_000))).await;
        let response = front.get(&path("s")).await;
        assert_eq!(
            serde_json::from_slice::<Vec<u8>>(&response.body).unwrap().len(),
            messages
        );
        assert_eq!(response.header("stream-up-to-date"), "");
    }
}

#[tokio::test]
async fn json_response_ends_early_only_if_it_cannot_reach_the_tail() {
    let front = Front::with(Settings {
        max_read_bytes: 50_000,
        response_limit: ResponseLimit::Auto,
        ..Settings::default()
    });
    let large = vec!["x".repeat(9997); 100];
    let body = format!(
        "[{}{}",
        "1,".repeat(300_000),
        &serde_json::to_string(&large).unwrap()[1..]
    );
    front.create("s", JSON, &body).await;
    let after_small = format!("offset={}", offset(600_000));
    for (query, messages) in [
        ("max_bytes=1000000", 25_000),
        ("offset=-1", 100_000),
        (&after_small, 100),
    ] {
        let response = front.get(&format!("{}?{query}", path("s"))).await;
        let values: Vec<serde_json::Value> = serde_json::from_slice(&response.body).unwrap();
        assert_eq!(values.len(), messages, "{query}");
        assert_eq!(response.header("stream-up-to-date") == "true", messages == 100);
    }
}

#[tokio::test(start_paused = true)]
async fn only_persistent_failure_aborts_body() {
    let front = Front::new();
    fill(&front, 2, MIB).await;
    for coding in ["identity", "gzip", "zstd"] {
        let start = async || {
            front
                .start("GET", &path("s"), &[("accept-encoding", coding)], "")
                .await
                .into_body()
        };
        for (error, survives) in [
            (Fault::Storage("a bad disk".to_owned()).into(), false),
            (Fault::Overloaded.into(), true),
            // Of a lagging replica.
            (ReadError::NotFound, true),
        ] {
            let body = start().await;
            *front.fake.next_read.lock() = Some(error);
            assert_eq!(body.collect().await.is_ok(), survives, "{coding}");
        }
        let body = start().await;
        front.send("DELETE", &path("s"), &[], "").await;
        fill(&front, 2, MIB).await;
        assert!(
            body.collect().await.is_err(),
            "{coding}: two incarnations in one response"
        );
    }
}

#[tokio::test]
async fn http_1_0_gets_content_length_to_detect_abort() {
    let front = Front::new();
    fill(&front, 2, MIB).await;
    let request = Request::get(path("s"))
        .version(Version::HTTP_10)
        .header("accept-encoding", "gzip");
    let response = front
        .front_end
        .oneshot(request.body(Body::empty()).unwrap())
        .await
        .unwrap();
    assert_eq!(response.headers()["content-length"], (2 * MIB).to_string());
}

#[tokio::test]
async fn revocation_aborts_body() {
    let (front, policy) = guarded(&["all:/"], &["s"]).await;
    let headers = [("authorization", &*bearer(0)), ("content-type", TEXT)];
    front.send("POST", &path("s"), &headers, "x".repeat(MIB)).await;
    let response = front.start("GET", &path("s"), &headers, "").await;
    policy.send_replace(Arc::default());
    assert!(response.into_body().collect().await.is_err());
}

#[tokio::test]
async fn retry_after_damage_ends_before_damage() {
    let (front, intact) = (Front::new(), 2 * MIB as u64);
    fill(&front, 4, MIB).await;
    *front.fake.damaged_at.lock() = Offset::new(intact);
    let aborted = front.start("GET", &path("s"), &[], "").await;
    assert!(aborted.into_body().collect().await.is_err());
    assert_eq!(front.get(&path("s")).await.header("stream-next-offset"), offset(intact));
    front
        .get(&format!("{}?offset={}", path("s"), offset(intact)))
        .await
        .is_problem(500, "data-damaged");
    *front.fake.damaged_at.lock() = None;
    assert_eq!(front.get(&path("s")).await.body.len(), 4 * MIB);
}
