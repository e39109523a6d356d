//! POST: append, close, and both at once; producers; refused requests, which store nothing.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use tokio::time::{Instant, sleep};
use weir_http::Settings;

use crate::fake::fault;
use crate::support::{Answer, Front, fed, offset, path};

const TEXT: (&str, &str) = ("content-type", "text/plain");
const JSON: (&str, &str) = ("content-type", "application/json");
const CLOSE: (&str, &str) = ("stream-closed", "true");

fn producer<'a>(epoch: &'a str, seq: &'a str) -> [(&'static str, &'a str); 4] {
    [
        TEXT,
        ("producer-id", "p"),
        ("producer-epoch", epoch),
        ("producer-seq", seq),
    ]
}

#[tokio::test]
async fn append_returns_204_with_tail() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    let response = front.append("s", "text/plain", "hello").await;
    assert_eq!(response.header("stream-next-offset"), offset(5));
    assert_eq!(response.header("stream-closed"), "");
    assert_eq!(response.header("cache-control"), "no-store");
    assert_eq!(response.header("producer-epoch"), "");
    assert!(response.body.is_empty());
    let charset = [("content-type", "Text/Plain; charset=utf-8")];
    let response = front.send("POST", &path("s"), &charset, " you").await;
    assert_eq!(response.status, 204);
    assert_eq!(front.get(&path("s")).await.text(), "hello you");
}

#[tokio::test]
async fn close_with_and_without_final_message() {
    let front = Front::new();
    for name in ["alone", "with"] {
        front.create(name, "text/plain", "a").await;
    }
    for _ in 0..2 {
        let odd_type = [CLOSE, ("content-type", "image/png")];
        let response = front.send("POST", &path("alone"), &odd_type, "").await;
        assert_eq!(response.status, 204);
        assert_eq!(response.header("stream-closed"), "true");
        assert_eq!(response.header("stream-next-offset"), offset(1));
    }
    let response = front
        .send("POST", &path("with"), &[TEXT, ("stream-closed", "TRUE")], "b")
        .await;
    assert_eq!(response.status, 204);
    assert_eq!(response.header("stream-closed"), "true");
    assert_eq!(response.header("stream-next-offset"), offset(2));
    let refused = front.send("POST", &path("with"), &[TEXT, CLOSE], "b").await;
    refused.is_problem(409, "stream-closed");
    assert_eq!(refused.header("stream-closed"), "true");
    assert_eq!(refused.header("stream-next-offset"), offset(2));
}

#[tokio::test]
async fn close_requires_value_true() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    for value in ["false", "yes", "1", "", "true, true", "\u{e9}"] {
        let response = front
            .send("POST", &path("s"), &[TEXT, ("stream-closed", value)], "x")
            .await;
        assert_eq!(
            (response.status.as_u16(), response.header("stream-closed")),
            (204, ""),
            "{value}"
        );
    }
    let response = front.send("POST", &path("s"), &[TEXT, CLOSE, CLOSE], "x").await;
    assert_eq!((response.status.as_u16(), response.header("stream-closed")), (204, ""));
}

#[tokio::test]
async fn json_append_splits_messages_and_keeps_bytes() {
    let front = Front::new();
    front.create("s", "application/json", "").await;
    for body in [r#"{"a": 1.0}"#, "[1 , [2, 3]]", " \"x\" ", "null"] {
        front.append("s", "application/json", body).await;
    }
    assert_eq!(front.fake.message_count(), 5);
    let large = format!("[{}]", vec!["\"0123456789\""; 30_000].join(","));
    front.append("s", "application/json; charset=utf-8", &large).await;
    assert_eq!(front.fake.message_count(), 30_005);
    let response = front.get(&path("s")).await;
    assert!(
        response
            .text()
            .starts_with(r#"[{"a": 1.0},1,[2, 3],"x",null,"0123456789","#)
    );
}

#[tokio::test]
async fn producer_append_returns_epoch_and_sequence() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    let fresh = front.send("POST", &path("s"), &producer("4", "0"), "a").await;
    assert_eq!(fresh.status, 200);
    assert_eq!(
        (fresh.header("producer-epoch"), fresh.header("producer-seq")),
        ("4", "0")
    );
    front.send("POST", &path("s"), &producer("4", "1"), "b").await;
    let duplicate = front.send("POST", &path("s"), &producer("4", "0"), "a").await;
    assert_eq!(duplicate.status, 204);
    assert_eq!(
        (duplicate.header("producer-epoch"), duplicate.header("producer-seq")),
        ("4", "1")
    );
    assert_eq!(duplicate.header("stream-next-offset"), offset(2));

    let fenced = front.send("POST", &path("s"), &producer("3", "9"), "c").await;
    fenced.is_problem(403, "producer-fenced");
    assert_eq!(fenced.header("producer-epoch"), "4");
    let gap = front.send("POST", &path("s"), &producer("4", "5"), "c").await;
    gap.is_problem(409, "producer-gap");
    assert_eq!(
        (gap.header("producer-expected-seq"), gap.header("producer-received-seq")),
        ("2", "5")
    );
    let start = front.send("POST", &path("s"), &producer("5", "1"), "c").await;
    start.is_problem(400, "producer-epoch-start");
    assert_eq!(front.get(&path("s")).await.text(), "ab");
}

#[tokio::test]
async fn producer_closes_only_once() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    let mut closing = producer("0", "0").to_vec();
    closing.push(CLOSE);
    let close = front.send("POST", &path("s"), &closing, "end").await;
    assert_eq!((close.status.as_u16(), close.header("stream-closed")), (200, "true"));
    let again = front.send("POST", &path("s"), &closing, "end").await;
    assert_eq!((again.status.as_u16(), again.header("stream-closed")), (204, "true"));
    let other = front.send("POST", &path("s"), &producer("0", "1"), "x").await;
    other.is_problem(409, "stream-closed");
    // Official clients end on such a pair, and repeat any other 409 for ever.
    assert_eq!(
        (
            other.header("producer-expected-seq"),
            other.header("producer-received-seq")
        ),
        ("1", "1")
    );

    front.create("empty", "text/plain", "").await;
    let close = front.send("POST", &path("empty"), &closing[1..], "").await;
    assert_eq!((close.status.as_u16(), close.header("stream-closed")), (204, "true"));
    assert_eq!(
        (close.header("producer-epoch"), close.header("producer-seq")),
        ("0", "0")
    );
}

#[tokio::test]
async fn invalid_append_is_refused_and_stores_nothing() {
    let front = Front::with(Settings {
        max_body_bytes: 100,
        ..Settings::default()
    });
    front.create("t", "text/plain", "").await;
    front.create("j", "application/json", "").await;
    let writes = front.fake.writes.load(Ordering::Relaxed);
    let too_long = "x".repeat(257);
    let too_large = "x".repeat(101);
    type Row<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a str, u16, &'a str);
    let rows: &[Row<'_>] = &[
        ("t", &[TEXT], "", 400, "empty-body"),
        ("t", &[TEXT, ("stream-closed", "no")], "", 400, "empty-body"),
        ("t", &[], "x", 400, "missing-content-type"),
        ("t", &[("content-type", "")], "x", 400, "missing-content-type"),
        ("t", &[("content-type", "text")], "x", 400, "invalid-content-type"),
        ("t", &[TEXT, TEXT], "x", 400, "invalid-header"),
        ("t", &[JSON], "1", 409, "content-type-mismatch"),
        ("t", &[TEXT], &too_large, 413, "body-too-large"),
        (
            "t",
            &[TEXT, ("content-encoding", "gzip")],
            "x",
            415,
            "unsupported-content-encoding",
        ),
        ("t", &[TEXT, ("stream-seq", "")], "x", 400, "invalid-stream-seq"),
        ("t", &[TEXT, ("stream-seq", &too_long)], "x", 400, "invalid-stream-seq"),
        (
            "t",
            &[TEXT, ("stream-seq", "a"), ("stream-seq", "b")],
            "x",
            400,
            "invalid-header",
        ),
        ("t", &[TEXT, ("producer-id", "p")], "x", 400, "invalid-producer"),
        (
            "t",
            &[TEXT, ("producer-epoch", "0"), ("producer-seq", "0")],
            "x",
            400,
            "invalid-producer",
        ),
        ("t", &producer("-1", "0"), "x", 400, "invalid-producer"),
        ("t", &producer("0", "1.5"), "x", 400, "invalid-producer"),
        ("t", &producer("0", ""), "x", 400, "invalid-producer"),
        ("t", &producer("9007199254740992", "0"), "x", 400, "invalid-producer"),
        (
            "t",
            &[
                TEXT,
                ("producer-id", ""),
                ("producer-epoch", "0"),
                ("producer-seq", "0"),
            ],
            "x",
            400,
            "invalid-producer",
        ),
        ("t", &[TEXT, ("producer-id", "\u{e9}")], "x", 400, "invalid-header"),
        ("j", &[JSON], "{", 400, "invalid-json"),
        ("j", &[JSON], "1 2", 400, "invalid-json"),
        ("j", &[JSON], " ", 400, "invalid-json"),
        ("j", &[JSON], "[1,]", 400, "invalid-json"),
        ("j", &[JSON], "[]", 400, "empty-json-array"),
        ("j", &[JSON, CLOSE], " [ ] ", 400, "empty-json-array"),
        ("j", &[TEXT], "1", 409, "content-type-mismatch"),
        ("missing", &[TEXT], "x", 404, "stream-not-found"),
        ("missing", &[TEXT], "", 404, "stream-not-found"),
    ];
    for (name, headers, body, status, code) in rows {
        let response = front.send("POST", &path(name), headers, (*body).to_owned()).await;
        response.is_problem(*status, code);
    }
    assert_eq!(front.fake.writes.load(Ordering::Relaxed), writes);
    assert_eq!(front.fake.message_count(), 0);
}

#[tokio::test]
async fn stream_errors_precede_invalid_body() {
    let front = Front::new();
    front.create("t", "text/plain", "").await;
    front.create("closed", "application/json", "[1]").await;
    front.close("closed").await;
    front.create("gone", "application/json", "").await;
    let from = ("stream-forked-from", "/v1/stream/gone");
    front.send("PUT", &path("fork"), &[from], "").await;
    front.send("DELETE", &path("gone"), &[], "").await;
    for body in ["{", "[]"] {
        let post = async |name| front.send("POST", &path(name), &[JSON], body).await;
        post("t").await.is_problem(409, "content-type-mismatch");
        let closed = post("closed").await;
        closed.is_problem(409, "stream-closed");
        assert_eq!(closed.header("stream-closed"), "true");
        assert_eq!(closed.header("stream-next-offset"), offset(2));
        post("gone").await.is_problem(410, "stream-gone");
        post("missing").await.is_problem(404, "stream-not-found");
    }
    let untyped = front.send("POST", &path("closed"), &[], "1").await;
    untyped.is_problem(409, "stream-closed");
    *front.fake.next_head.lock() = Some(fault().into());
    let asked = front.send("POST", &path("t"), &[JSON], "{").await;
    asked.is_problem(503, "unavailable");
}

#[tokio::test]
async fn stream_seq_must_increase() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    for (seq, status, tail) in [("b", 204, 1), ("b", 409, 1), ("a", 409, 1), ("ba", 204, 2)] {
        let response = front.send("POST", &path("s"), &[TEXT, ("stream-seq", seq)], "x").await;
        assert_eq!(response.status, status, "{seq}");
        // The losing writer learns where to read on.
        assert_eq!(response.header("stream-next-offset"), offset(tail));
    }
}

#[tokio::test]
async fn body_without_length_is_limited_while_received() {
    let front = Front::with(Settings {
        max_body_bytes: 10,
        ..Settings::default()
    });
    front.create("s", "text/plain", "").await;
    let pieces = |count| {
        Body::from_stream(stream::iter(vec![
            Ok::<_, Infallible>(Bytes::from_static(b"abcd"));
            count
        ]))
    };
    let fits = front.send("POST", &path("s"), &[TEXT], pieces(2)).await;
    assert_eq!(fits.header("stream-next-offset"), offset(8));
    let too_large = front.send("POST", &path("s"), &[TEXT], pieces(3)).await;
    too_large.is_problem(413, "body-too-large");
    assert_eq!(front.get(&path("s")).await.text(), "abcdabcd");
}

#[tokio::test]
async fn body_budget_is_shared_and_released() {
    let front = Front::with(Settings {
        max_body_bytes: 8,
        max_inflight_body_bytes: 8,
        ..Settings::default()
    });
    front.create("s", "text/plain", "").await;
    let (sender, body) = fed();
    let target = path("s");
    let slow = front.send("POST", &target, &[TEXT], body);
    let meanwhile = async {
        sender.send(Bytes::from_static(b"12345")).await.unwrap();
        // The channel has room again, so the chunk was received and counts.
        let _ = sender.reserve().await.unwrap();
        let full = front.send("POST", &path("s"), &[TEXT], "6789").await;
        full.is_problem(429, "overloaded");
        assert_eq!(full.header("retry-after"), "1");
        front.append("s", "text/plain", "678").await;
        drop(sender);
    };
    let (slow, ()) = tokio::join!(slow, meanwhile);
    assert_eq!(slow.status, 204);
    front.append("s", "text/plain", "87654321").await;
    assert_eq!(front.get(&path("s")).await.text(), "6781234587654321");
}

#[tokio::test]
async fn retained_body_counts_after_response() {
    let front = Front::with(Settings {
        max_body_bytes: 1000,
        max_inflight_body_bytes: 1000,
        ..Settings::default()
    });
    front.create("s", "application/json", "").await;
    *front.fake.kept_appends.lock() = Some(Vec::new());
    // 100 messages, each 2 bytes and a length.
    let body = format!("[{}1]", "1,".repeat(99));
    front.append("s", "application/json", &body).await;
    let large = format!("[{}]", "1".repeat(800));
    let json = [("content-type", "application/json")];
    let refused = front.send("POST", &path("s"), &json, large.clone()).await;
    refused.is_problem(429, "overloaded");
    *front.fake.kept_appends.lock() = None;
    front.append("s", "application/json", &large).await;
}

/// Sends a body chunk by chunk, with a pause before each. Returns the append's response.
async fn append_slowly(pieces: impl IntoIterator<Item = (u64, usize)>) -> Answer {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    let (sender, body) = fed();
    let target = path("s");
    let sending = async {
        for (pause, bytes) in pieces {
            sleep(Duration::from_secs(pause)).await;
            // The server may have refused the rest.
            if sender.send(Bytes::from(vec![b'x'; bytes])).await.is_err() {
                return;
            }
        }
        drop(sender);
    };
    tokio::join!(front.send("POST", &target, &[TEXT], body), sending).0
}

/// For example, a language model's output, sent as it is written, or a large file from a phone.
#[tokio::test(start_paused = true)]
async fn slow_body_with_progress_is_accepted() {
    let words = append_slowly(vec![(25, 6); 100]).await;
    assert_eq!(
        (words.status.as_u16(), words.header("stream-next-offset")),
        (204, offset(600).as_str())
    );
    let file = append_slowly(vec![(1, 10_000); 800]).await;
    assert_eq!(file.header("stream-next-offset"), offset(8_000_000));
}

#[tokio::test(start_paused = true)]
async fn body_times_out_below_minimum_rate_or_after_one_hour() {
    let began = Instant::now();
    append_slowly([(0, 8_000_000)].into_iter().chain(vec![(1, 1); 1000]))
        .await
        .is_problem(408, "body-timeout");
    assert!(began.elapsed() < Duration::from_secs(70), "{:?}", began.elapsed());
    let began = Instant::now();
    append_slowly(vec![(20, 1); 1000]).await.is_problem(408, "body-timeout");
    assert_eq!(began.elapsed().as_secs() / 60, 60);
}

#[tokio::test(start_paused = true)]
async fn stalled_body_times_out() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    let (sender, body) = fed();
    sender.send(Bytes::from_static(b"beginning")).await.unwrap();
    let response = front.send("POST", &path("s"), &[TEXT], body).await;
    response.is_problem(408, "body-timeout");
    assert_eq!(front.fake.message_count(), 0);
}

/// The official clients' test suite expects that word.
#[tokio::test]
async fn stream_seq_conflict_mentions_sequence() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    let headers = [("content-type", "text/plain"), ("stream-seq", "5")];
    front.send("POST", &path("s"), &headers, "a").await;
    let response = front.send("POST", &path("s"), &headers, "b").await;
    response.is_problem(409, "stream-seq-regression");
    assert!(response.text().contains("sequence"), "{}", response.text());
}

#[tokio::test]
async fn response_echoes_no_request_headers() {
    let front = Front::new();
    front.create("s", "text/plain", "").await;
    let headers = [TEXT, ("cookie", "a"), ("cookie", "b"), ("stream-closed", "false")];
    let response = front.send("POST", &path("s"), &headers, "x").await;
    assert_eq!(response.status, 204);
    for (name, _) in headers {
        assert_eq!(response.header(name), "", "{name}");
    }
}

#[tokio::test]
async fn message_lengths_split_body_of_byte_stream() {
    let front = Front::new();
    let with = |lengths| [TEXT, ("weir-message-lengths", lengths)];
    assert_eq!(front.send("PUT", &path("s"), &with("1,2"), "abb").await.status, 201);
    assert_eq!(
        front.send("POST", &path("s"), &with("3, 4"), "cccdddd").await.status,
        204
    );
    for invalid in ["", "2", "4", "1,1", "0,3", "1,,2", "-1,4", "1;2", "4294967297,2"] {
        let response = front.send("POST", &path("s"), &with(invalid), "eee").await;
        assert_eq!(response.status, 400, "{invalid}");
    }
    for (count, expected) in [(1, "dddd"), (3, "bbcccdddd"), (9, "abbcccdddd")] {
        let last = front.get(&format!("{}?offset=-1&tail={count}", path("s"))).await;
        assert_eq!(last.text(), expected);
    }

    front.create("json", "application/json", "").await;
    let headers = [JSON, ("weir-message-lengths", "1,1")];
    assert_eq!(front.send("POST", &path("json"), &headers, "12").await.status, 400);
}
