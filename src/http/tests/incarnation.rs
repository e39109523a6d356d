//! `Stream-Incarnation` in browsers, caches and waiting reads.

use std::time::Duration;

use weir_http::{CacheControl, Settings};

use crate::support::{Front, offset, path};

const INCARNATION: &str = "stream-incarnation";

#[tokio::test]
async fn cors_allows_and_exposes_incarnation() {
    let preflight = Front::new().send("OPTIONS", &path("s"), &[], "").await;
    let allowed = preflight.header("access-control-allow-headers");
    assert!(allowed.contains(INCARNATION) && allowed.contains("stream-expected-offset"));
    assert!(preflight.header("access-control-expose-headers").contains(INCARNATION));
}

#[tokio::test]
async fn max_age_pages_vary_by_incarnation() {
    let front = Front::with(Settings {
        cache_control: CacheControl::MaxAge,
        max_read_bytes: 2,
        ..Settings::default()
    });
    front.create("s", "application/json", "[1,2,3]").await;
    let target = format!("{}?offset={}", path("s"), offset(2));
    let page = front.get(&target).await;
    assert_eq!(page.header("vary"), "stream-incarnation, accept-encoding");
    let again = front
        .send("GET", &target, &[("if-none-match", page.header("etag"))], "")
        .await;
    assert_eq!(again.status, 304);
    for name in ["vary", INCARNATION] {
        assert_eq!(again.headers[name], page.headers[name]);
    }
}

#[tokio::test(start_paused = true)]
async fn long_poll_does_not_continue_in_new_incarnation() {
    let front = Front::new();
    front.create("s", "text/plain", "old").await;
    let old = front.get(&path("s")).await;
    let headers = [(INCARNATION, old.header(INCARNATION))];
    let target = format!("{}?offset={}&live=long-poll", path("s"), offset(3));
    let (response, _) = tokio::join!(front.send("GET", &target, &headers, ""), async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        front.send("DELETE", &path("s"), &[], "").await;
        front.create("s", "text/plain", "a new one").await
    });
    response.is_problem(412, "incarnation-mismatch");
}

#[tokio::test]
async fn store_without_preconditions_refuses_conditional_writes() {
    let front = Front::new();
    front.create("s", "text/plain", "a").await;
    for method in ["PUT", "POST", "DELETE"] {
        let headers = [(INCARNATION, "1.1"), ("content-type", "text/plain")];
        front
            .send(method, &path("s"), &headers, "b")
            .await
            .is_problem(400, "unsupported-condition");
    }
    assert_eq!(front.get(&path("s")).await.text(), "a");
}
