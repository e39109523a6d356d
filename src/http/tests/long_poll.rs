//! `live=long-poll`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_http::{CacheControl, Settings};
use weir_protocol::HeadError;

use crate::support::{Answer, Front, offset, path};

/// The cursor interval at the tests' fixed time.
const INTERVAL: u64 = 1000;

fn poll(name: &str, from: &str) -> String {
    format!("{}?offset={from}&live=long-poll", path(name))
}

/// Starts a poll, and `event` while the poll waits.
async fn poll_while<T>(front: &Front, target: &str, event: impl Future<Output = T>) -> Answer {
    let later = async {
        sleep(Duration::from_millis(20)).await;
        event.await
    };
    tokio::join!(front.get(target), later).0
}

#[tokio::test]
async fn poll_returns_existing_data_at_once() {
    let front = Front::new();
    front.create("s", "application/json", "[1,2]").await;
    let response = front.get(&poll("s", "-1")).await;
    assert_eq!((response.status.as_u16(), response.text()), (200, "[1,2]"));
    assert_eq!(response.header("content-type"), "application/json");
    assert_eq!(response.header("stream-next-offset"), offset(4));
    assert_eq!(response.header("stream-up-to-date"), "true");
    assert_eq!(response.header("stream-cursor"), INTERVAL.to_string());
    assert_eq!(response.header("cache-control"), "no-cache, no-transform");
    assert_ne!(response.header("etag"), "");
}

#[tokio::test(start_paused = true)]
async fn append_ends_wait() {
    let front = Front::new();
    front.create("s", "text/plain", "old").await;
    for (from, body, caching) in [
        ("now", "new", "no-store, no-transform"),
        (&offset(6), "er", "no-cache, no-transform"),
    ] {
        let began = Instant::now();
        let response = poll_while(&front, &poll("s", from), front.append("s", "text/plain", body)).await;
        assert_eq!(began.elapsed(), Duration::from_millis(20));
        assert_eq!((response.status.as_u16(), response.text()), (200, body));
        assert_eq!(response.header("cache-control"), caching);
        assert_eq!(response.header("etag").is_empty(), from == "now");
        assert_eq!(response.header("stream-cursor"), INTERVAL.to_string());
    }
    assert_eq!(front.get(&path("s")).await.text(), "oldnewer");
}

#[tokio::test(start_paused = true)]
async fn poll_timeout_returns_204() {
    let front = Front::with(Settings {
        long_poll_timeout: Duration::from_secs(7),
        ..Settings::default()
    });
    front.create("s", "text/plain", "old").await;
    for from in ["now", &offset(3)] {
        let began = Instant::now();
        let response = front.get(&poll("s", from)).await;
        assert_eq!(began.elapsed(), Duration::from_secs(7));
        assert_eq!((response.status.as_u16(), response.body.len()), (204, 0));
        assert_eq!(response.header("stream-next-offset"), offset(3));
        assert_eq!(response.header("stream-up-to-date"), "true");
        assert_eq!(response.header("stream-cursor"), INTERVAL.to_string());
        assert_eq!(response.header("stream-closed"), "");
        assert_eq!(response.header("cache-control"), "no-store, no-transform");
        assert_eq!(response.header("etag"), "");
    }
}

#[tokio::test(start_paused = true)]
async fn expiry_during_wait_is_reported_after_timeout() {
    let front = Front::new();
    front.create("s", "text/plain", "old").await;
    // A replica that lags may miss a renewal.
    *front.fake.next_head.lock() = Some(HeadError::NotFound);
    assert_eq!(front.get(&poll("s", "now")).await.status, 204);
    let target = poll("s", "now");
    let end = async { front.fake.end_silently("s") };
    poll_while(&front, &target, end).await.is_problem(410, "stream-gone");
}

#[tokio::test]
async fn poll_with_matching_etag_returns_304() {
    let front = Front::new();
    front.create("s", "text/plain", "old").await;
    let first = front.get(&poll("s", "-1")).await;
    let known = [("if-none-match", first.header("etag"))];
    let again = front.send("GET", &poll("s", "-1"), &known, "").await;
    assert_eq!((again.status.as_u16(), again.body.len()), (304, 0));
    assert_eq!(again.header("stream-next-offset"), offset(3));
    assert_eq!(again.header("stream-cursor"), INTERVAL.to_string());
    front.append("s", "text/plain", "new").await;
    assert_eq!(front.send("GET", &poll("s", "-1"), &known, "").await.text(), "oldnew");
}

/// So a cache can serve all clients that wait at one position from one request.
#[tokio::test(start_paused = true)]
async fn max_age_caches_poll_from_fixed_offset() {
    let front = Front::with(Settings {
        cache_control: CacheControl::MaxAge,
        ..Settings::default()
    });
    front.create("s", "text/plain", "old").await;
    for (from, caching) in [
        ("-1", "no-cache, no-transform"),
        ("now", "no-store, no-transform"),
        (
            &offset(6),
            "public, max-age=60, stale-while-revalidate=300, no-transform",
        ),
    ] {
        let target = poll("s", from) + "&cursor=1";
        let response = poll_while(&front, &target, front.append("s", "text/plain", "new")).await;
        assert_eq!(
            (response.status.as_u16(), response.header("cache-control")),
            (200, caching),
            "{from}"
        );
    }
    // A client that comes back must not be told that nothing follows when something does.
    let resumed = front.get(&poll("s", &offset(6))).await;
    assert_eq!(
        (resumed.status.as_u16(), resumed.header("cache-control")),
        (200, "no-cache, no-transform")
    );
    let nothing = front.get(&(poll("s", &offset(12)) + "&cursor=1")).await;
    assert_eq!(
        (nothing.status.as_u16(), nothing.header("cache-control")),
        (204, "no-store, no-transform")
    );
}

#[tokio::test(start_paused = true)]
async fn poll_at_end_of_closed_stream_returns_at_once() {
    let front = Front::new();
    front.create("s", "text/plain", "all").await;
    let began = Instant::now();
    let waiting = poll_while(&front, &poll("s", "now"), front.close("s")).await;
    let late = front.get(&poll("s", &offset(3))).await;
    let now = front.get(&poll("s", "now")).await;
    assert_eq!(began.elapsed(), Duration::from_millis(20));
    for response in [waiting, late, now] {
        assert_eq!(response.status, 204);
        assert_eq!(response.header("stream-closed"), "true");
        assert_eq!(response.header("stream-up-to-date"), "true");
        assert_eq!(response.header("stream-next-offset"), offset(3));
        assert_eq!(response.header("stream-cursor"), "");
    }
    let data = front.get(&poll("s", "-1")).await;
    assert_eq!((data.status.as_u16(), data.header("stream-closed")), (200, "true"));
}

#[tokio::test(start_paused = true)]
async fn append_with_close_returns_data_and_closed() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    let close = [("content-type", "text/plain"), ("stream-closed", "true")];
    let response = poll_while(&front, &poll("s", "now"), front.send("POST", &path("s"), &close, "bye")).await;
    assert_eq!((response.status.as_u16(), response.text()), (200, "bye"));
    assert_eq!(response.header("stream-closed"), "true");
}

#[tokio::test]
async fn cursor_advances_past_client_cursor() {
    let front = Front::new();
    front.create("s", "text/plain", "x").await;
    // The jitter is up to 3600 s, so at most 180 intervals.
    for (cursor, least, most) in [
        ("", INTERVAL, INTERVAL),
        ("999", INTERVAL, INTERVAL),
        ("1000", 1001, 1180),
        ("5000", 5001, 5180),
        ("nonsense", INTERVAL, INTERVAL),
        ("-5", INTERVAL, INTERVAL),
        ("18446744073709551616", INTERVAL, INTERVAL),
    ] {
        let response = front.get(&format!("{}&cursor={cursor}", poll("s", "-1"))).await;
        let told: u64 = response.header("stream-cursor").parse().unwrap();
        assert!((least..=most).contains(&told), "{cursor}: {told}");
    }
}

#[tokio::test(start_paused = true)]
async fn delete_during_wait_returns_404() {
    let front = Front::new();
    front.create("s", "text/plain", "x").await;
    let response = poll_while(&front, &poll("s", "now"), front.send("DELETE", &path("s"), &[], "")).await;
    response.is_problem(404, "stream-not-found");
}

#[tokio::test(start_paused = true)]
async fn move_during_wait_loses_nothing() {
    let front = Front::new();
    front.create("s", "text/plain", "old").await;
    let moved = poll_while(&front, &poll("s", "now"), async { front.fake.move_away("s", "new") }).await;
    assert_eq!((moved.status.as_u16(), moved.text()), (200, "new"));
    assert_eq!(moved.header("stream-next-offset"), offset(6));

    front.create("quiet", "text/plain", "old").await;
    let quiet = poll_while(&front, &poll("quiet", "now"), async {
        front.fake.move_away("quiet", "");
        tokio::time::sleep(Duration::from_secs(1)).await;
        front.append("quiet", "text/plain", "later").await;
    })
    .await;
    assert_eq!((quiet.status.as_u16(), quiet.text()), (200, "later"));
}

#[tokio::test(start_paused = true)]
async fn recreate_during_wait_reads_from_requested_offset() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    let replace = async {
        front.send("DELETE", &path("s"), &[], "").await;
        front.create("s", "text/plain", "another").await;
    };
    let response = poll_while(&front, &poll("s", "-1"), replace).await;
    assert_eq!((response.status.as_u16(), response.text()), (200, "another"));
}

#[tokio::test(start_paused = true)]
async fn shutdown_ends_wait() {
    let front = Front::new();
    front.create("s", "text/plain", "x").await;
    let began = Instant::now();
    let response = poll_while(&front, &poll("s", "now"), async { front.trigger.fire() }).await;
    assert_eq!(began.elapsed(), Duration::from_millis(20));
    assert_eq!(
        (response.status.as_u16(), response.header("stream-next-offset")),
        (204, offset(1).as_str())
    );
}

#[tokio::test(start_paused = true)]
async fn ttl_shorter_than_poll_is_renewed_during_wait() {
    let front = Front::with(Settings {
        long_poll_timeout: Duration::from_secs(10),
        ..Settings::default()
    });
    // The clock stands still, so half of the TTL always remains.
    for (ttl, expected) in [("2", 10), ("12", 2), ("20", 1), ("3600", 1)] {
        let headers = [("content-type", "text/plain"), ("stream-ttl", ttl)];
        front.send("PUT", &path(ttl), &headers, "").await;
        let before = front.fake.renewals.load(Ordering::Relaxed);
        assert_eq!(front.get(&poll(ttl, "now")).await.status, 204);
        let renewals = front.fake.renewals.load(Ordering::Relaxed) - before;
        assert_eq!(renewals, expected, "{ttl}");
        sleep(Duration::from_secs(30)).await;
        assert_eq!(
            front.fake.renewals.load(Ordering::Relaxed),
            before + renewals,
            "{ttl}: after it"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn poll_renews_ttl_once() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    poll_while(&front, &poll("s", "now"), front.append("s", "text/plain", "x")).await;
    assert_eq!(front.fake.reads.load(Ordering::Relaxed), 2);
    assert_eq!(front.fake.renewals.load(Ordering::Relaxed), 1);
}
