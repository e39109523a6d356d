//! Clients that do not read their responses.

use std::sync::atomic::Ordering;
use std::time::Duration;

use http_body_util::BodyExt as _;
use tokio::time::{Instant, sleep, timeout};
use weir_http::Settings;

use crate::socket::{PATIENCE, STALLED, Server};
use crate::support::{Events, Front, path};
use crate::wire::H2;

const MIB: usize = 1024 * 1024;

/// Not compressible, so the response has exactly the stored bytes.
const BINARY: (&str, &str) = ("content-type", "application/octet-stream");

fn tight() -> Settings {
    Settings {
        max_body_bytes: 2 * MIB as u64,
        max_read_bytes: MIB as u64,
        max_inflight_answer_bytes: MIB as u64,
        ..Settings::default()
    }
}

async fn length(response: axum::response::Response) -> usize {
    response.into_body().collect().await.unwrap().to_bytes().len()
}

#[tokio::test]
async fn responses_keep_length_beside_stalled_clients() {
    let front = Front::with(tight());
    front.send("PUT", &path("s"), &[BINARY], "").await;
    for _ in 0..1024 {
        front.send("POST", &path("s"), &[BINARY], vec![b'x'; 1024]).await;
    }
    let first = front.start("GET", &path("s"), &[], "").await;
    let mut held = Vec::new();
    for _ in 0..100 {
        held.push(front.start("GET", &path("s"), &[], "").await);
    }
    assert!(
        front.fake.bytes_read.load(Ordering::Relaxed) <= 101 * 16 * 1024,
        "one chunk each"
    );
    let last = front.start("GET", &path("s"), &[], "").await;
    assert_eq!(last.headers()["stream-up-to-date"], "true");
    assert_eq!((length(last).await, length(first).await), (MIB, MIB));
    drop(held);
    // The memory of the dropped responses is free again, or the large message would not fit.
    front.send("PUT", &path("l"), &[BINARY], vec![b'y'; MIB]).await;
    assert_eq!(length(front.start("GET", &path("l"), &[], "").await).await, MIB);
}

#[tokio::test]
async fn large_message_fits_budget_or_is_refused() {
    let front = Front::with(tight());
    front.send("PUT", &path("l"), &[BINARY], vec![b'y'; MIB * 3 / 4]).await;
    for suffix in ["", "?offset=-1&live=long-poll", "?offset=-1&live=sse"] {
        let target = path("l") + suffix;
        let held = front.start("GET", &path("l"), &[], "").await;
        assert_eq!(held.status(), 200);
        let refused = front.send("GET", &target, &[], "").await;
        refused.is_problem(429, "overloaded");
        assert_eq!(refused.header("retry-after"), "1");
        drop(held);
        if suffix.ends_with("sse") {
            let mut events = Events::of(front.start("GET", &target, &[], "").await);
            assert_eq!(events.data().await.len(), MIB, "in base64");
        } else {
            let response = front.start("GET", &target, &[], "").await;
            assert_eq!(length(response).await, MIB * 3 / 4, "{suffix}");
        }
    }
}

#[tokio::test]
async fn message_beyond_budget_is_served_under_light_traffic() {
    let front = Front::with(tight());
    front.send("PUT", &path("chat"), &[BINARY], "hello").await;
    front.send("PUT", &path("l"), &[BINARY], "").await;
    let _unsent = front.start("GET", &path("chat"), &[], "").await;
    let long_poll = path("l") + "?offset=-1&live=long-poll";
    // A waiting client gets it through the read cache, which must not keep its memory from later clients.
    let (woken, _) = tokio::join!(front.start("GET", &long_poll, &[], ""), async {
        while front.fake.reads.load(Ordering::Relaxed) < 2 {
            tokio::task::yield_now().await;
        }
        front.send("POST", &path("l"), &[BINARY], vec![b'y'; 2 * MIB]).await
    });
    assert_eq!(length(woken).await, 2 * MIB);
    // The cache frees memory by epochs, which the threads of other tests can hold up.
    let is_free = async {
        while front.get(&path("l")).await.status == 429 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, is_free).await.unwrap();
    for target in [&path("l"), &long_poll] {
        assert_eq!(length(front.start("GET", target, &[], "").await).await, 2 * MIB);
    }
    let mut events = Events::of(front.start("GET", &(path("l") + "?offset=-1&live=sse"), &[], "").await);
    assert_eq!(events.data().await.len(), (2 * MIB).div_ceil(3) * 4);
}

#[tokio::test(start_paused = true)]
async fn large_message_mid_response_waits_for_budget() {
    let front = Front::with(tight());
    front.send("PUT", &path("l"), &[BINARY], vec![b'y'; MIB * 3 / 4]).await;
    front.send("PUT", &path("s"), &[BINARY], "x").await;
    front.send("POST", &path("s"), &[BINARY], vec![b'y'; MIB / 2]).await;
    let held = front.start("GET", &path("l"), &[], "").await;
    let mut waiting = std::pin::pin!(length(front.start("GET", &path("s"), &[], "").await));
    assert!(timeout(Duration::from_secs(30), &mut waiting).await.is_err());
    drop(held);
    assert_eq!(waiting.await, 1 + MIB / 2);
}

#[tokio::test]
async fn http_2_stalled_client_is_cut_off_but_idle_one_stays() {
    let server = Server::impatient(Settings::default()).await;
    let front = &server.front;
    front.send("PUT", &path("l"), &[BINARY], vec![b'y'; 8 * MIB]).await;
    front.send("PUT", &path("s"), &[BINARY], "").await;
    let mut waiting = H2::connect(&server).await;
    let mut taking = H2::connect(&server).await;
    let sse = waiting.send("GET", &(path("s") + "?offset=-1&live=sse"), "").await;
    let mut idle = H2::connect(&server).await;
    let response = idle.send("GET", &path("l"), "").await;
    let mut body = response.into_body();
    let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
    assert!(first.len() < MIB);
    // This client reads as slowly, but it does read.
    let mut slow = taking.send("GET", &path("l"), "").await.into_body();
    let began = Instant::now();
    while began.elapsed() < STALLED * 2 {
        for _ in 0..2 {
            slow.frame().await.unwrap().unwrap();
        }
        sleep(Duration::from_millis(50)).await;
    }
    let end = async {
        loop {
            match body.frame().await {
                Some(Ok(_)) => {}
                Some(Err(_)) => break,
                None => panic!("the answer was all there"),
            }
        }
    };
    timeout(PATIENCE, end).await.unwrap();
    slow.collect().await.unwrap();
    front.send("POST", &path("s"), &[BINARY], "z").await;
    let mut sse = sse.into_body();
    let mut text = Vec::new();
    while !text.ends_with(b"data:eg==\n\n") && !String::from_utf8_lossy(&text).contains("eg==") {
        let frame = timeout(PATIENCE, sse.frame()).await.unwrap().unwrap().unwrap();
        text.extend_from_slice(&frame.into_data().unwrap());
    }
}
