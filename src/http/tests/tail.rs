//! `?offset=-1&tail=N`.

use std::sync::atomic::Ordering;

use weir_http::Compat;

use crate::support::{Events, Front, offset, path};

const JSON: &str = "application/json";

fn target(query: &str) -> String {
    format!("{}?{query}", path("s"))
}

#[tokio::test]
async fn tail_works_in_every_mode_and_reconnect_skips_nothing() {
    let front = Front::new();
    front.create("s", JSON, "").await;
    assert_eq!(front.get(&target("offset=-1&tail=2")).await.text(), "[]");
    front.append("s", JSON, "[1,2,3,4]").await;
    for (query, expected) in [
        ("tail=1", "[4]"),
        ("offset=-1&tail=2", "[3,4]"),
        ("offset=-1&tail=2&live=long-poll", "[3,4]"),
        ("offset=-1&tail=5", "[1,2,3,4]"),
        ("offset=-1&tail=99999999999999999999999", "[1,2,3,4]"),
        ("offset=now&tail=2", "[]"),
        (&format!("offset={}&tail=1", offset(0)), "[1,2,3,4]"),
    ] {
        assert_eq!(front.get(&target(query)).await.text(), expected, "{query}");
    }
    let sse = target("offset=-1&tail=1&live=sse");
    let mut resumed = Events::of(front.start("GET", &sse, &[("last-event-id", &offset(2))], "").await);
    assert_eq!(resumed.data().await, "[2,3,4]");
    let mut events = Events::of(front.start("GET", &sse, &[], "").await);
    assert_eq!(events.data().await, "[4]");
    events.control().await;
    front.append("s", JSON, "[5,6]").await;
    assert_eq!(events.data().await, "[5,6]");
}

#[tokio::test]
async fn tail_must_be_positive_integer() {
    let front = Front::new();
    for value in ["0", "00", "", "-1", "%2B1", "1.5", "1e3", "few", "1&tail=1"] {
        front
            .get(&target(&format!("offset=-1&tail={value}")))
            .await
            .is_problem(400, "invalid-query");
    }
}

#[tokio::test]
async fn tail_counts_messages_of_any_size() {
    let sizes = [5, 1_500_000, 1, 16_384, 16_383, 1, 70_000, 3];
    for content_type in ["text/plain", "application/octet-stream"] {
        let front = Front::new();
        front.create("s", content_type, "").await;
        for size in sizes {
            front.append("s", content_type, &"x".repeat(size)).await;
        }
        for count in 1..=sizes.len() {
            let response = front.get(&target(&format!("tail={count}"))).await;
            assert_eq!(response.body.len(), sizes.iter().rev().take(count).sum::<usize>());
        }
    }
}

#[tokio::test]
async fn tail_cost_is_independent_of_stream_length() {
    let cost = async |messages| {
        let front = Front::new();
        front
            .create("s", JSON, &format!("[{}1]", "123456789,".repeat(messages)))
            .await;
        assert_eq!(front.get(&target("tail=2")).await.text(), "[123456789,1]");
        front.fake.bytes_read.load(Ordering::Relaxed)
    };
    assert_eq!(cost(5000).await, cost(50_000).await);
}

#[tokio::test]
async fn every_mode_reports_end_of_previous_page() {
    let front = Front::new();
    front.create("s", JSON, "[1,2,3,4,5]").await;
    for live in ["false", "long-poll", "sse"] {
        let response = front
            .start("GET", &target(&format!("offset=-1&tail=2&live={live}")), &[], "")
            .await;
        assert_eq!(response.headers()["stream-start-offset"], offset(6), "{live}");
    }
    let mut before = offset(6);
    for expected in ["[2,3]", "[1]", "[]"] {
        let query = target(&format!("tail=2&before={before}"));
        assert_eq!(front.get(&query).await.text(), expected);
        let response = front.start("GET", &query, &[], "").await;
        before = response.headers()["stream-start-offset"].to_str().unwrap().to_owned();
    }
}

#[tokio::test]
async fn multi_chunk_tail_excludes_later_messages() {
    let front = Front::long(Compat::Off);
    front.create("s", "text/plain", "").await;
    for _ in 0..4 {
        front.append("s", "text/plain", &"x".repeat(700_000)).await;
    }
    *front.fake.before_head.lock() = Some("later");
    let response = front.get(&target("tail=3")).await;
    assert_eq!(*front.fake.before_head.lock(), None);
    assert_eq!(response.body.len(), 2_100_000);
    assert_eq!(response.header("stream-next-offset"), offset(2_800_000));
    assert_eq!(response.header("stream-up-to-date"), "true");
}
