//! The response to a bulk request: a line of JSON for each item, in the order in which they finish.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{FutureExt as _, stream};
use http::header::{CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, VARY};
use http::request::Parts;
use http::{Extensions, HeaderName, HeaderValue, StatusCode, Version};
use http_body_util::BodyExt as _;
use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tokio::time::timeout;
use weir_budget::{Client, Pool};

use super::run::{Finished, Outcome, Run};
use crate::admission::permit::ResponsePermit;
use crate::handlers::read::item::MessageFields;
use crate::response;
use crate::state::App;

/// How long a result waits for others. Each piece of a response costs both sides a system call and a wake-up. Readers get the
/// messages meanwhile.
const GATHER_TIME: Duration = Duration::from_millis(10);

/// Results are sent without further waiting once they have this size.
const GATHER_BYTES: usize = 512 * 1024;

/// Responds in one piece if all items finish at about the same time, and otherwise as they finish.
pub(super) async fn respond(app: &App, request: &Parts, mut run: Run) -> Response {
    let unsent = Unsent::new(app, &request.extensions);
    let first = Lines::gather(&mut run).await;
    let mut response = response::empty(StatusCode::OK);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    // A proxy that compresses or buffers would hold back all results until the slowest one.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store, no-transform"));
    response::no_buffering(headers);
    // As after a single 503, the retry needs a new connection to reach another node behind a load balancer.
    if first.has_unavailable && request.version < Version::HTTP_2 {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    *response.body_mut() = if run.is_done() {
        unsent.count(first).into()
    } else {
        streamed(first, run, unsent)
    };
    response
}

/// The remaining items get a task, so that they go on while the client does not read. It ends when the client is gone.
fn streamed(first: Lines, mut run: Run, unsent: Unsent) -> Body {
    // Bounded by the number of items.
    let (sender, mut pieces) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut lines = first;
        while sender.send(unsent.count(lines)).is_ok() && !run.is_done() {
            lines = tokio::select! {
                () = sender.closed() => return,
                lines = Lines::gather(&mut run) => lines,
            };
        }
    });
    let pieces = stream::poll_fn(move |cx| pieces.poll_recv(cx).map(|piece| piece.map(Ok::<_, Infallible>)));
    Body::from_stream(pieces)
}

/// Counts results until they are sent. They cannot be refused, so they count among the bodies: a client that does not read
/// them can then send no further items.
struct Unsent {
    client: Client,
    pool: Arc<Pool>,
    /// Has the connection's backlog, which ends a connection that takes nothing.
    extensions: Extensions,
}

impl Unsent {
    fn new(app: &App, request: &Extensions) -> Self {
        Self {
            client: app.client.clone(),
            pool: Arc::clone(&app.gate.bodies),
            extensions: request.clone(),
        }
    }

    fn count(&self, lines: Lines) -> Bytes {
        let counted: usize = lines.reads.iter().map(Bytes::len).sum();
        let bytes = lines.text.capacity().saturating_sub(counted) as u64;
        let permit = ResponsePermit::forced(&self.client, &self.pool, &self.extensions, bytes);
        let mut piece = Bytes::from_owner(lines);
        permit.held_by(std::slice::from_mut(&mut piece));
        piece
    }
}

/// Results that are sent together.
#[derive(Default)]
struct Lines {
    text: Vec<u8>,
    has_unavailable: bool,
    /// The messages that are copied into `text`. They keep the memory of their reads, so a client that does not receive its
    /// results gets its further reads refused.
    reads: Vec<Bytes>,
}

impl AsRef<[u8]> for Lines {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

impl Lines {
    /// Waits for the next result, and adds those that follow within [`GATHER_TIME`].
    async fn gather(run: &mut Run) -> Self {
        let mut lines = Self::default();
        if let Some(first) = run.next().await {
            lines.add(first);
        }
        let others = async {
            while lines.text.len() < GATHER_BYTES
                && let Some(finished) = run.next().await
            {
                lines.add(finished);
            }
        };
        let _ = timeout(GATHER_TIME, others).await;
        lines
    }

    fn add(&mut self, mut finished: Finished) {
        let status = finished.outcome.status();
        self.has_unavailable |= status == StatusCode::SERVICE_UNAVAILABLE;
        let mut problem = None;
        let mut messages = None;
        if let Outcome::Response(response) = &mut finished.outcome {
            problem = problem_of(std::mem::take(response.body_mut()));
            if problem.is_some() {
                response.headers_mut().remove(CONTENT_TYPE);
            }
            messages = response.extensions_mut().remove();
        }
        let line = BulkResult {
            item: finished.index,
            status: status.as_u16(),
            headers: &finished.outcome,
            problem,
            #[cfg(test)]
            _messages: None,
        };
        // Serialising a struct of plain fields to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.text, &line);
        if let Some(MessageFields(fields)) = messages {
            // They go inside the line's braces.
            self.text.pop();
            self.text.extend_from_slice(&fields);
            self.text.push(b'}');
            self.reads.push(fields);
        }
        self.text.push(b'\n');
    }
}

/// Only an item's error has a body, and that is one piece in memory.
fn problem_of(mut body: Body) -> Option<Box<RawValue>> {
    let frame = body.frame().now_or_never()??.ok()?;
    serde_json::from_slice(frame.data_ref()?).ok()
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct BulkResult<'a> {
    /// The item's index in the request.
    item: usize,
    status: u16,
    #[serde(serialize_with = "item_headers")]
    #[cfg_attr(test, schemars(with = "std::collections::BTreeMap<String, String>"))]
    headers: &'a Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<response::problem::Document>"))]
    problem: Option<Box<RawValue>>,
    #[cfg(test)]
    #[serde(flatten)]
    _messages: Option<Messages>,
}

/// The schema of [`MessageFields`].
#[cfg(test)]
#[derive(Serialize, schemars::JsonSchema)]
struct Messages {
    /// The messages that a GET has read from a JSON stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    json: Option<Vec<serde_json::Value>>,
    /// Those of a text stream, if each is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<Vec<String>>,
    /// Those of any other stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<Vec<String>>,
    /// The offset after each message.
    #[serde(skip_serializing_if = "Option::is_none")]
    offsets: Option<Vec<String>>,
}

/// Leaves out the headers that only concern the transport of a response.
fn item_headers<S: Serializer>(outcome: &Outcome, serializer: S) -> Result<S::Ok, S::Error> {
    let mut map = serializer.serialize_map(None)?;
    let mut result = Ok(());
    let mut add = |name: &HeaderName, value: &[u8]| {
        if result.is_ok()
            && !matches!(*name, CACHE_CONTROL | CONNECTION | CONTENT_LENGTH | VARY)
            && let Ok(text) = str::from_utf8(value)
        {
            result = map.serialize_entry(name.as_str(), text);
        }
    };
    match outcome {
        Outcome::Appended(receipt) => receipt.visit_headers(|name, value| add(&name, value)),
        Outcome::Response(response) => {
            for (name, value) in response.headers() {
                add(name, value.as_bytes());
            }
        }
    }
    result?;
    map.end()
}
