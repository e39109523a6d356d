//! What the operations share, and refer to by name.

use serde::Serialize;
use serde_json::{Map, Value, json};
use weir_subscription::json::ErrorEnvelope;

use super::model::{Ordered, Response};
use super::schemas::Schemas;
use crate::handlers::list::{DEFAULT_LIST_LIMIT, MAX_LIST_LIMIT};
use crate::response::problem::Document;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Components {
    security_schemes: Value,
    parameters: Map<String, Value>,
    headers: Map<String, Value>,
    responses: Ordered<Response>,
    schemas: Map<String, Value>,
}

impl Components {
    pub(super) fn new(mut schemas: Schemas) -> Self {
        let parameters = url_parameters().into_iter().chain(request_headers());
        let named = |parameter: Value| (parameter["name"].as_str().expect("a name").to_owned(), parameter);
        let header = |(name, schema, description): (&str, _, _)| {
            (name.to_owned(), json!({"description": description, "schema": schema}))
        };
        Self {
            security_schemes: security_schemes(),
            parameters: parameters.map(named).collect(),
            headers: response_headers().into_iter().map(header).collect(),
            responses: errors(&mut schemas),
            schemas: schemas.into_named(),
        }
    }
}

fn security_schemes() -> Value {
    json!({
        "token": {"type": "http", "scheme": "bearer", "description": "A token or a JWT; needed if the setting `auth` is on"},
        "link": {"type": "apiKey", "in": "query", "name": "link", "description": "A signed link that reads one stream"},
        "wake": {"type": "http", "scheme": "bearer", "description": "A claim's `token`, or a webhook's `callback_token`"},
    })
}

fn errors(schemas: &mut Schemas) -> Ordered<Response> {
    let problem = Response::new(
        "An error. A client that is refused more than 50 times a second, for a limit or a quota, waits up to a \
         second for each further refusal",
    )
    .headers(&["Retry-After"])
    .content("application/problem+json", schemas.sent::<Document>());
    let control_error = Response::new("An error")
        .headers(&["Retry-After"])
        .json(schemas.sent::<ErrorEnvelope>());
    Ordered(vec![
        ("Problem", problem),
        ("NotFound", Response::new("The stream does not exist").problem()),
        ("ControlError", control_error),
    ])
}

fn url_parameters() -> Vec<Value> {
    vec![
        query("prefix", text(), "Only names that begin with this"),
        query(
            "after",
            text(),
            "The last name of the previous page; with `order=updated`, its `next`",
        ),
        query("limit", limit(DEFAULT_LIST_LIMIT, MAX_LIST_LIMIT), "The page size"),
        segment("name", "The stream; it may contain `/`"),
        segment("id", "The subscription; write `/` as `%2F`"),
        query(
            "offset",
            text(),
            "An offset from the server, `-1` for the beginning, `now` for the tail or `snapshot`; required with \
             `live`",
        ),
        query("live", one_of(&["long-poll", "sse"]), "Wait for new messages"),
        query("cursor", text(), "The last `Stream-Cursor`"),
        query(
            "tail",
            integer(),
            "With offset `-1`: begin this many messages before the tail",
        ),
        query(
            "before",
            text(),
            "With `tail`: count back from this offset or `now`, and end there. A size limit keeps the newest messages",
        ),
        query(
            "max_bytes",
            at_least(1),
            "The most stored bytes to return; at least one message. Not for SSE",
        ),
        query(
            "heartbeat",
            at_least(1),
            "With SSE: send the event `heartbeat` after at most this many seconds of silence",
        ),
        query(
            "order",
            json!({"type": "string", "enum": ["name", "updated"], "default": "name"}),
            "`updated` lists the newest first. It excludes `delimiter` and `forked_from`, and fails with 400 \
             `too-many-streams` beyond 100,000 streams",
        ),
        query("delimiter", one_of(&["/"]), "Return deeper names as `prefixes`"),
        query("forked_from", text(), "Only the direct forks of this stream"),
        query("stream", text(), "Only subscriptions that are linked to this stream"),
        query(
            "max_streams",
            at_least(0),
            "The most entries in `streams`; those that lag most are kept",
        ),
        query(
            "consistency",
            one_of(&["linearizable", "eventual"]),
            "An eventual read is faster, and may miss recent writes",
        ),
    ]
}

fn request_headers() -> Vec<Value> {
    vec![
        header(
            "Weir-Consistency",
            one_of(&["linearizable", "eventual"]),
            "As the parameter `consistency`",
        ),
        header("Last-Event-ID", text(), "With SSE: overrides `offset`"),
        header(
            "If-None-Match",
            text(),
            "On a read, an entity tag; on a PUT, `*` to refuse an existing resource",
        ),
        header(
            "Stream-TTL",
            at_least(0),
            "Expire after this many seconds without a read or write",
        ),
        header(
            "Stream-Expires-At",
            time(),
            "Expire at this time; excludes `Stream-TTL`",
        ),
        header("Stream-Closed", flag(), "Close the stream with this request"),
        header("Stream-Forked-From", text(), "The URL path of the stream to fork"),
        header(
            "Stream-Fork-Offset",
            text(),
            "Where the fork leaves its source; by default at the tail",
        ),
        header(
            "Stream-Fork-Sub-Offset",
            at_least(0),
            "How much further: JSON messages, or else bytes",
        ),
        header("Stream-Seq", text(), "Must be bytewise greater than the previous one"),
        header(
            "Producer-Id",
            text(),
            "With epoch and sequence number, makes a retry idempotent",
        ),
        header("Producer-Epoch", at_least(0), "Fences lower epochs of the producer"),
        header("Producer-Seq", at_least(0), "Counts from 0 in each epoch"),
        header(
            "Stream-Incarnation",
            text(),
            "Fail with 412 if the stream is another incarnation",
        ),
        header(
            "Stream-Expected-Offset",
            text(),
            "Fail with 409 unless the stream ends here",
        ),
        required(header(
            "Weir-Import-Id",
            text(),
            "Names the source of an import's bytes",
        )),
        header("Weir-Import-Start", text(), "The offset at which the import begins"),
        header(
            "Weir-Import-History",
            text(),
            "The history of the source, whose offsets then stay valid",
        ),
        header("Weir-Import-Offset", text(), "The offset at which this part begins"),
        header("Weir-Import-Last", flag(), "This part finishes the import"),
        header(
            "Weir-Snapshot",
            flag(),
            "With a body: `offset=snapshot` reads from this append on",
        ),
        header(
            "Weir-Writer-Timeout",
            at_least(1),
            "The stream closes itself after this many seconds without an append or a keep-alive",
        ),
        header(
            "Weir-Start-Timeout",
            at_least(1),
            "With `Weir-Writer-Timeout`: a new stream waits at least this many seconds for its first append or \
             keep-alive",
        ),
        header(
            "Weir-Message-Lengths",
            text(),
            "For a byte stream: the body is several messages with these lengths, separated by commas",
        ),
        header(
            "Weir-Keep-Alive",
            flag(),
            "Without a body: restarts the writer timeout, and stores nothing",
        ),
        header(
            "Weir-Trim-Before",
            text(),
            "Without a body: drop the messages before this offset, or all with `now`",
        ),
        header(
            "Weir-Retain-Bytes",
            at_least(1),
            "Keep at least this many bytes, and drop older messages",
        ),
        header(
            "Weir-Retain-Seconds",
            at_least(1),
            "Drop messages that are older than this",
        ),
    ]
}

fn response_headers() -> Vec<(&'static str, Value, &'static str)> {
    vec![
        ("Stream-Next-Offset", text(), "The offset for the next read"),
        ("Stream-Earliest-Offset", text(), "Where a trimmed stream begins"),
        ("Stream-Snapshot-Offset", text(), "Where the latest snapshot begins"),
        (
            "Stream-Start-Offset",
            text(),
            "With `tail`: where the messages begin, and so the `before` of the previous page",
        ),
        ("Stream-Up-To-Date", flag(), "The response reaches the tail"),
        (
            "Stream-Closed",
            flag(),
            "The stream ends at `Stream-Next-Offset` for good",
        ),
        (
            "Stream-Cursor",
            text(),
            "For the parameter `cursor` of the next long-poll",
        ),
        (
            "Stream-Incarnation",
            text(),
            "Changes when the stream is re-created or restored",
        ),
        ("Stream-TTL", integer(), "The configured window, in seconds"),
        ("Stream-Expires-At", time(), "The configured expiry time"),
        (
            "Stream-SSE-Data-Encoding",
            one_of(&["base64"]),
            "The encoding of data events of a binary stream",
        ),
        ("Producer-Epoch", integer(), "The producer's current epoch"),
        ("Producer-Seq", integer(), "The highest accepted sequence number"),
        (
            "Producer-Expected-Seq",
            integer(),
            "After a gap: the next sequence number",
        ),
        (
            "Producer-Received-Seq",
            integer(),
            "After a gap: the number in the request",
        ),
        (
            "Weir-End-Offset",
            text(),
            "For a producer's duplicate with `Stream-Expected-Offset` and a body: where that append ended",
        ),
        ("Weir-Retain-Bytes", integer(), "The size limit in force"),
        ("Weir-Retain-Seconds", integer(), "The age limit in force"),
        (
            "Weir-Writer-Timeout",
            integer(),
            "The stream's writer timeout, in seconds",
        ),
        (
            "Weir-Start-Timeout",
            integer(),
            "The request's start timeout, in seconds",
        ),
        ("Weir-Problem", text(), "The code of a problem with the stream"),
        ("Weir-Abandoned", flag(), "The writer timeout has closed the stream"),
        ("Weir-Content-Type", text(), "With SSE: the stream's own content type"),
        ("ETag", text(), "For `If-None-Match`"),
        ("Location", text(), "The stream's URL"),
        ("Retry-After", integer(), "Seconds to wait before a retry"),
    ]
}

fn segment(name: &str, description: &str) -> Value {
    required(json!({"name": name, "in": "path", "description": description, "schema": text()}))
}

pub(super) fn query(name: &str, schema: Value, description: &str) -> Value {
    json!({"name": name, "in": "query", "description": description, "schema": schema})
}

pub(super) fn header(name: &str, schema: Value, description: &str) -> Value {
    json!({"name": name, "in": "header", "description": description, "schema": schema})
}

fn required(mut parameter: Value) -> Value {
    parameter["required"] = json!(true);
    parameter
}

pub(super) fn text() -> Value {
    json!({"type": "string"})
}

fn one_of(words: &[&str]) -> Value {
    json!({"type": "string", "enum": words})
}

fn time() -> Value {
    json!({"type": "string", "format": "date-time"})
}

fn flag() -> Value {
    json!({"type": "boolean"})
}

fn integer() -> Value {
    json!({"type": "integer", "format": "int64"})
}

fn at_least(minimum: u64) -> Value {
    json!({"type": "integer", "format": "int64", "minimum": minimum})
}

pub(super) fn limit(default: usize, maximum: usize) -> Value {
    json!({"type": "integer", "format": "int64", "minimum": 1, "maximum": maximum, "default": default})
}
