//! Bulk requests. The tests of the `weir` program compare random items with single requests.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt as _;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};
use weir_auth::{Limiter, Limits};
use weir_http::{Logins, Settings};
use weir_protocol::{ContentType, Create, Fault, Lifetime, Payload, StreamName};

use crate::logins::{bearer, guarded, policy};
use crate::support::{Answer, Front, fed, offset};

const BULK: &str = "/v1/bulk";
const JSON: (&str, &str) = ("content-type", "application/json");

async fn with_streams(front: Front, names: &[&str]) -> Front {
    for name in names {
        front.create(name, "text/plain", "").await;
    }
    front
}

async fn limited(limits: Limits) -> Front {
    let mut front = with_streams(Front::new(), &["s"]).await;
    front.front_end = front.front_end.with_logins(Logins {
        policies: watch::channel(Arc::new(policy(&["all:/"]))).1,
        limiter: Limiter::new(limits),
    });
    front
}

/// Holds up the appends to a stream until the result has permits.
fn stall(front: &Front, name: &'static str) -> Arc<Semaphore> {
    let gate = Arc::new(Semaphore::new(0));
    *front.fake.stalled.lock() = Some((name, Arc::clone(&gate)));
    gate
}

fn text(stream: &str, text: &str) -> Value {
    json!({"stream": stream, "text": text})
}

async fn send(front: &Front, body: impl ToString) -> Answer {
    front
        .send("POST", BULK, &[JSON, ("authorization", &bearer(0))], body.to_string())
        .await
}

/// The index and the status of each line, in the order of the items.
fn statuses(lines: &[u8]) -> Vec<(u64, u64)> {
    let lines = std::str::from_utf8(lines).unwrap().lines();
    let lines = lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
    let mut statuses =
        Vec::from_iter(lines.map(|line| (line["item"].as_u64().unwrap(), line["status"].as_u64().unwrap())));
    statuses.sort_unstable();
    statuses
}

async fn next_statuses(body: &mut Body) -> Vec<(u64, u64)> {
    statuses(body.frame().await.unwrap().unwrap().data_ref().unwrap())
}

/// The clock is paused, as another task would take over the items once the first results are due.
#[tokio::test(start_paused = true)]
async fn items_that_never_wait_let_other_tasks_run() {
    let front = Front::new();
    let check = |number| json!({"stream": format!("s{number}"), "method": "HEAD"});
    let mut request = pin!(send(&front, Value::from_iter((0..1000).map(check))));
    let mut polls = 0;
    let counted = poll_fn(|context| {
        polls += 1;
        request.as_mut().poll(context)
    });
    assert_eq!(statuses(&counted.await.body).len(), 1000);
    assert!(polls > 5, "{polls}");
}

#[tokio::test]
async fn bodies_are_stored_unchanged() {
    let front = with_streams(Front::new(), &["text"]).await;
    front.create("json", "application/json", "").await;
    front.create("bytes", "application/octet-stream", "").await;
    let items = r#"[
        {"stream": "json", "json": [{"b": 1.50,  "a": "\u00e9\ud800"}, 1e999]},
        {"stream": "json", "json": null},
        {"stream": "text", "text": "é\r\n\u0000"},
        {"stream": "bytes", "base64": "AP8K"}
    ]"#;
    let response = send(&front, items).await;
    assert_eq!(response.header("content-type"), "application/x-ndjson");
    assert_eq!(response.header("content-length"), response.body.len().to_string());
    assert_eq!(statuses(&response.body), [(0, 204), (1, 204), (2, 204), (3, 204)]);
    assert_eq!(
        front.fake.messages("json"),
        [r#"{"b": 1.50,  "a": "\u00e9\ud800"},"#, "1e999,", "null,"]
    );
    assert_eq!(front.fake.messages("text"), ["é\r\n\0"]);
    assert_eq!(front.fake.messages("bytes"), [&b"\0\xff\n"[..]]);
}

#[tokio::test]
async fn malformed_request_stores_nothing() {
    let front = with_streams(Front::new(), &["s"]).await;
    let good = text("s", "a");
    for bad in [
        "",
        "7",
        "{}",
        r#"{"stream": 7}"#,
        r#"{"stream": "s", "stream": "t"}"#,
        r#"{"stream": "s", "body": "a"}"#,
        r#"{"stream": "s", "json": [1,]}"#,
        r#"{"stream": "s", "json": null, "text": "a"}"#,
        r#"{"stream": "s", "text": "\ud800"}"#,
        r#"{"stream": "s", "base64": "a"}"#,
        r#"{"stream": "s", "method": "DELETE"}"#,
        r#"{"stream": "s", "method": "HEAD", "text": "a"}"#,
        r#"{"stream": "s", "method": "HEAD", "headers": {"stream-closed": true}}"#,
        r#"{"stream": "s", "text": "a", "headers": {"stream-closed": 1}}"#,
        r#"{"stream": "s", "headers": {"weir-trim-before": "now"}}"#,
        r#"{"stream": "s", "headers": {"authorization": "Bearer other"}}"#,
        r#"{"stream": "s", "headers": {"stream-seq": "a", "Stream-Seq": "b"}}"#,
        r#"{"stream": "s", "headers": {"stream-seq": "a\nb"}}"#,
        r#"{"stream": "s", "headers": {"stream-expected-offset": null}}"#,
    ] {
        send(&front, format!("[{good},{bad}]"))
            .await
            .is_problem(400, "invalid-bulk");
    }
    let whole = format!("[{good},{good}]");
    let beginnings = (0..whole.len()).map(|end| whole[..end].to_owned());
    for body in beginnings.chain(["[]".to_owned(), good.to_string(), whole.repeat(2)]) {
        send(&front, body).await.is_problem(400, "invalid-bulk");
    }
    for (headers, code) in [
        (&[("content-type", "text/plain")][..], "invalid-bulk"),
        (&[JSON, ("producer-id", "p")], "invalid-bulk"),
        (&[JSON, ("stream-closed", "true")], "invalid-bulk"),
        (&[JSON, ("if-none-match", "*")], "unsupported-condition"),
        (&[JSON, ("content-length", "1000")], "body-incomplete"),
    ] {
        front
            .send("POST", BULK, headers, whole.clone())
            .await
            .is_problem(400, code);
    }
    assert_eq!(front.fake.message_count(), 0);
}

#[tokio::test]
async fn size_and_items_are_limited() {
    let front = with_streams(Front::new(), &["s"]).await;
    let (_sender, unsent) = fed();
    let announced = front.send("POST", BULK, &[JSON, ("content-length", "1048577")], unsent);
    announced.await.is_problem(413, "body-too-large");
    for count in [1001, 20_000] {
        send(&front, json!(vec![text("s", "a"); count]))
            .await
            .is_problem(413, "body-too-large");
    }
    assert_eq!(front.fake.message_count(), 0);

    let numbers = Vec::from_iter((0..1000).map(|number| number.to_string()));
    send(&front, Value::from_iter(numbers.iter().map(|number| text("s", number)))).await;
    assert_eq!(front.fake.messages("s"), numbers);
}

#[tokio::test(start_paused = true)]
async fn slow_and_refused_items_hold_up_no_other_stream() {
    let front = with_streams(Front::new(), &["slow", "quick"]).await;
    let gate = stall(&front, "slow");
    let head = json!({"stream": "slow", "method": "HEAD"});
    let items = json!([
        text("slow", "a"),
        text("none", "b"),
        head,
        text("a//b", "c"),
        text("quick", "d")
    ]);
    let mut body = front.start("POST", BULK, &[JSON], items.to_string()).await.into_body();
    assert_eq!(next_statuses(&mut body).await, [(1, 404), (3, 400), (4, 204)]);
    gate.add_permits(1);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(front.fake.messages("slow"), ["a"], "although the client does not read");
    assert_eq!(next_statuses(&mut body).await, [(0, 204), (2, 200)]);
    assert!(body.frame().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn items_hold_memory_until_their_client_leaves() {
    let settings = Settings {
        max_body_bytes: 64 * 1024,
        max_inflight_body_bytes: 64 * 1024,
        ..Settings::default()
    };
    let front = with_streams(Front::with(settings), &["slow", "quick"]).await;
    stall(&front, "slow");
    let mut items = vec![text("slow", "a"); 100];
    items.push(text("quick", "b"));
    let pending = front.start("POST", BULK, &[JSON], json!(items).to_string()).await;
    let more = json!(vec![text("quick", "c"); 100]);
    send(&front, &more).await.is_problem(429, "overloaded");
    drop(pending);
    sleep(Duration::from_secs(1)).await;
    send(&front, &more).await;
    assert_eq!(front.fake.message_count(), 101);
}

#[tokio::test]
async fn control_paths_are_no_streams() {
    let front = Front::with(Settings {
        roots: "acme".parse().unwrap(),
        ..Settings::default()
    });
    let name = StreamName::new("acme/__ds/s").unwrap();
    let create = Create {
        content_type: Some(ContentType::parse("text/plain").unwrap()),
        lifetime: Lifetime::Forever,
        payload: Payload::empty(),
        closed: false,
        fork: None,
    };
    // A stream from before the root was declared.
    front.fake.create_stream(&name, create).unwrap();
    let response = send(&front, json!([text("acme/__ds/s", "a"), text("__ds/s", "a")])).await;
    assert_eq!(statuses(&response.body), [(0, 400), (1, 400)]);
    assert_eq!(response.text().matches("invalid-name").count(), 2);
}

#[tokio::test]
async fn client_that_may_neither_read_nor_append_is_refused_before_body() {
    let (front, _policy) = guarded(&["create+delete+subscribe:/"], &["s"]).await;
    let (_sender, unsent) = fed();
    let headers = [JSON, ("authorization", &bearer(0))];
    front
        .send("POST", BULK, &headers, unsent)
        .await
        .is_problem(403, "forbidden");
}

#[tokio::test(start_paused = true)]
async fn revocation_ends_items_that_have_not_begun() {
    let (front, policies) = guarded(&["append:/"], &["slow", "quick"]).await;
    let gate = stall(&front, "slow");
    let items = json!([text("slow", "a"), text("slow", "b"), text("quick", "c")]);
    let response = front
        .start("POST", BULK, &[JSON, ("authorization", &bearer(0))], items.to_string())
        .await;
    policies.send_replace(Arc::new(policy(&[])));
    gate.add_permits(1);
    let lines = response.into_body().collect().await.unwrap().to_bytes();
    assert_eq!(statuses(&lines), [(0, 204), (1, 401), (2, 204)]);
}

#[tokio::test(start_paused = true)]
async fn each_item_counts_against_request_limit() {
    let front = limited(Limits {
        requests: 1,
        ..Limits::default()
    })
    .await;
    let response = send(&front, json!(vec![text("s", "a"); 10])).await;
    let results = statuses(&response.body);
    assert_eq!((results[0], results[9]), ((0, 204), (9, 429)));
    assert!(response.text().contains("retry-after"));
    assert_eq!(front.front_end.refused(1)[0].reason, "max_requests");

    let headers = json!({"producer-id": "p", "producer-epoch": 0, "producer-seq": 0});
    let began = Instant::now();
    let response = send(&front, json!([{"stream": "s", "text": "b", "headers": headers}])).await;
    assert_eq!(statuses(&response.body), [(0, 200)]);
    assert!(began.elapsed() > Duration::ZERO, "a producer is delayed");

    let response = send(&front, json!([{"stream": "s", "headers": {"weir-keep-alive": true}}])).await;
    assert_eq!(statuses(&response.body), [(0, 204)], "and so is a keep-alive");
}

#[tokio::test]
async fn items_and_malformed_requests_count_against_byte_limit() {
    let limits = Limits {
        bytes: 10,
        ..Limits::default()
    };
    let large = "a".repeat(1000);
    let response = send(&limited(limits).await, json!([text("s", &large), text("s", "b")])).await;
    assert_eq!(statuses(&response.body), [(0, 204), (1, 429)]);

    let front = limited(limits).await;
    send(&front, &large).await.is_problem(400, "invalid-bulk");
    send(&front, &large).await.is_problem(429, "limit-reached");
}

#[tokio::test]
async fn unavailable_item_closes_connection() {
    let front = with_streams(Front::new(), &["s"]).await;
    *front.fake.next_append.lock() = Some(Fault::OutcomeUnknown.into());
    for (status, connection) in [(503, "close"), (204, "")] {
        let response = send(&front, json!([text("s", "a")])).await;
        assert_eq!(statuses(&response.body), [(0, status)]);
        assert_eq!(response.header("connection"), connection);
    }
}

#[tokio::test]
async fn items_are_measured_as_appends() {
    let front = with_streams(Front::new(), &["s"]).await;
    let recorder = DebuggingRecorder::new();
    let _installed = metrics::set_default_local_recorder(&recorder);
    send(&front, json!([text("s", "a"), text("s", "b"), text("none", "c")])).await;
    let mut counts = Vec::new();
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        if let DebugValue::Counter(count) = value {
            let labels = Vec::from_iter(key.key().labels().map(metrics::Label::value));
            counts.push(format!("{}: {count}", labels.join(" ")));
        }
    }
    counts.sort();
    assert_eq!(counts, ["append 204: 2", "append 404: 1", "bulk 200: 1"]);
}

fn lines(answer: &Answer) -> Vec<Value> {
    let mut lines: Vec<Value> = answer
        .text()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    lines.sort_by_key(|line| line["item"].as_u64());
    lines
}

#[tokio::test]
async fn reads_return_whole_messages_with_their_offsets() {
    let front = Front::new();
    front.create("json", "application/json", "[{\"a\":\n1},[2]]").await;
    front.create("text", "text/plain", "é\n").await;
    front.create("bytes", "application/octet-stream", "abc").await;
    let get = |stream: &str| json!({"stream": stream, "method": "GET"});
    let from = |offset: &str| json!({"stream": "json", "method": "GET", "offset": offset, "max_bytes": 1});
    let items = [
        get("json"),
        get("text"),
        get("bytes"),
        get("missing"),
        from("-1"),
        from(&offset(9)),
        from("x"),
    ];
    let lines = lines(&send(&front, json!(items)).await);
    assert_eq!(lines[0]["json"], json!([{"a": 1}, [2]]));
    assert_eq!(lines[0]["offsets"], json!([offset(9), offset(13)]));
    assert_eq!(
        (&lines[1]["text"], &lines[2]["base64"]),
        (&json!(["é\n"]), &json!(["YWJj"]))
    );
    assert_eq!((&lines[3]["status"], &lines[6]["status"]), (&json!(404), &json!(400)));
    assert_eq!(lines[4]["headers"]["stream-next-offset"], offset(9));
    assert_eq!(lines[4]["headers"]["stream-up-to-date"], Value::Null);
    assert_eq!(lines[5]["json"], json!([[2]]));
    for item in [json!({"stream": "json", "offset": "-1"}), from("-1&live=sse")] {
        send(&front, json!([item])).await.is_problem(400, "invalid-bulk");
    }
}

#[tokio::test]
async fn reads_need_the_permission_of_single_reads() {
    let mut front = with_streams(Front::new(), &["mine", "other"]).await;
    front.front_end = front.front_end.with_logins(Logins {
        policies: watch::channel(Arc::new(policy(&["read:mine"]))).1,
        limiter: Limiter::new(Limits::default()),
    });
    let get = |stream: &str| json!({"stream": stream, "method": "GET"});
    let answer = send(&front, json!([get("mine"), get("other"), text("mine", "a")])).await;
    assert_eq!(statuses(answer.text().as_bytes()), [(0, 200), (1, 403), (2, 403)]);
}
