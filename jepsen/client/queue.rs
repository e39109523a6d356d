//! Requests to a worker subscription.

use bytes::Bytes;
use http::{Method, Request};
use serde_json::{Value, json};
use weir_protocol::Offset;

use super::http::Http;
use super::payload::{Format, decode};
use super::perform::answer;
use crate::history::{Answer, Failure, Handled, Leased, QueueRequest, Told};

/// # Errors
/// As `perform::perform`.
pub(super) async fn perform(http: &mut Http, subscription: &str, request: &QueueRequest) -> Result<Answer, Failure> {
    let (method, operation, body) = match request {
        QueueRequest::Create { pattern, lease_ms } => (
            Method::PUT,
            "",
            json!({"type": "worker", "pattern": pattern, "lease_ttl_ms": lease_ms}),
        ),
        QueueRequest::Take { max_streams, wait_ms } => (
            Method::POST,
            "/take",
            json!({"worker": "worker", "max_streams": max_streams, "wait_ms": wait_ms}),
        ),
        QueueRequest::Report(streams) => (
            Method::POST,
            "/report",
            json!({"streams": Vec::from_iter(streams.iter().map(progress))}),
        ),
    };
    let path = format!("/v1/stream/__ds/subscriptions/{subscription}{operation}");
    let body: Value = serde_json::from_slice(&send(http, method, &path, &body).await?).unwrap_or_default();
    let mut answer = Answer {
        status: 200,
        garbage: u64::from(!body.is_object()),
        ..Answer::default()
    };
    let mut told = Told {
        idle: body["idle"] == true,
        lost: items(&body["lost"]).map(text).collect(),
        ..Told::default()
    };
    if matches!(request, QueueRequest::Take { .. }) {
        told.leased = items(&body["streams"]).map(leased).collect();
        answer.garbage += read(http, &body["streams"], &mut told.leased).await;
    }
    answer.told = Some(told);
    Ok(answer)
}

/// The position of an offset that the server has sent.
pub(crate) fn position(offset: &str) -> u64 {
    Offset::parse(offset).map_or(u64::MAX, Offset::position)
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn progress(handled: &Handled) -> Value {
    json!({
        "path": handled.stream,
        "epoch": handled.epoch,
        "offset": handled.offset,
        "closed": handled.closed,
        "deleted": handled.deleted,
        "done": handled.done,
        "error": handled.failed.then_some("the handler has failed"),
    })
}

fn leased(taken: &Value) -> Leased {
    let offset = text(&taken["offset"]);
    Leased {
        stream: text(&taken["path"]),
        epoch: taken["epoch"].as_u64().unwrap_or_default(),
        position: position(&offset),
        missed: taken["missed"] == true,
        closed: taken["closed"] == true,
        deleted: taken["deleted"] == true,
        messages: Vec::new(),
        offsets: vec![offset],
    }
}

/// Adds the messages of the streams that can be read. Returns the amount of garbage among them.
async fn read(http: &mut Http, taken: &Value, leased: &mut [Leased]) -> u64 {
    if leased.is_empty() {
        return 0;
    }
    let root = http.root().to_owned();
    let item = |taken: &Value| {
        let headers = taken
            .get("incarnation")
            .map_or(json!({}), |id| json!({"stream-incarnation": id}));
        json!({"stream": root.clone() + &text(&taken["path"]), "method": "GET", "offset": taken["offset"], "max_bytes": 2000, "headers": headers})
    };
    let results = send(http, Method::POST, "/v1/bulk", &items(taken).map(item).collect()).await;
    let mut garbage = 0;
    for line in serde_json::Deserializer::from_slice(&results.unwrap_or_default())
        .into_iter::<Value>()
        .flatten()
    {
        let index = line["item"].as_u64().and_then(|index| usize::try_from(index).ok());
        let stream = index.and_then(|index| leased.get_mut(index));
        let Some(stream) = stream.filter(|stream| line["status"] == 200 && !stream.deleted) else {
            continue;
        };
        let (messages, broken) = decode(Format::Json, line["json"].to_string().as_bytes());
        garbage += broken + u64::from(items(&line["offsets"]).count() != messages.len());
        stream.messages = messages;
        stream.offsets.extend(items(&line["offsets"]).map(text));
        stream.closed = line["headers"]["stream-closed"] == "true";
    }
    garbage
}

async fn send(http: &mut Http, method: Method, path: &str, body: &Value) -> Result<Bytes, Failure> {
    let request = Request::builder().method(method).uri(path);
    let request = request
        .header("host", "weir")
        .header("content-type", "application/json");
    Ok(answer(http, request, body.to_string().into()).await?.body)
}
